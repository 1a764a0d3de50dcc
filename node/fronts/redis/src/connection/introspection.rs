//! The commands that clients send when they connect, to learn about the server.

use bytes::Bytes;

use crate::commands::{Action, Combine, Command, Writes, time, upper_case};
use crate::log::ClientInfo;
use crate::resp::{Protocol, Reply};

/// Answers a command that needs neither keys nor the state of its connection.
pub(super) fn answer(command: &Command, words: &[Bytes]) -> Reply {
    let first = words
        .first()
        .map(|word| upper_case(word))
        .unwrap_or_default();
    match (command.name, first.as_str(), words) {
        ("PING", _, []) => Reply::Status("PONG".into()),
        ("PING" | "ECHO", _, [text]) => Reply::Bulk(text.clone()),
        ("TIME", ..) => time(),
        // READONLY concerns only replicas of a Redis cluster, but `valkey-cli` sends it anywhere.
        ("READONLY", ..) => Reply::OK,
        ("COMMAND", _, []) | ("COMMAND", "INFO", [_]) => {
            Reply::Array(Command::all().map(describe).collect())
        }
        ("COMMAND", "INFO", [_, names @ ..]) => {
            let find = |name: &Bytes| {
                Command::all().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
            };
            Reply::Array(
                names
                    .iter()
                    .map(|name| find(name).map_or(Reply::Nil, describe))
                    .collect(),
            )
        }
        ("COMMAND", "COUNT", [_]) => Reply::count(Command::all().count()),
        ("COMMAND", "LIST", [_]) => Reply::Array(
            Command::all()
                .map(|command| Reply::text(command.name.to_lowercase()))
                .collect(),
        ),
        ("COMMAND", ..) => {
            Reply::error("unknown subcommand: COMMAND has only COUNT, INFO and LIST")
        }
        _ => Reply::wrong_arity(command.name),
    }
}

/// Answers `CLIENT`.
pub(super) fn client(words: &[Bytes], client: &mut ClientInfo) -> Reply {
    let unknown = "unknown subcommand: CLIENT has only SETINFO and SETNAME";
    match (&*upper_case(&words[0]), &words[1..]) {
        ("SETINFO", [attribute, value]) => client.set(&upper_case(attribute), value),
        ("SETNAME", [name]) => client.set("NAME", name),
        // A client that ignored this refusal would never learn that its cache is stale.
        ("TRACKING" | "CACHING" | "REPLY", _) => return Reply::unsupported(unknown),
        _ => return Reply::error(unknown),
    }
    Reply::OK
}

pub(super) fn hello(protocol: Protocol) -> Reply {
    let fields = [
        ("server", Reply::text("redis")),
        ("version", Reply::text(REDIS_VERSION)),
        ("proto", Reply::Integer(protocol as i64)),
        ("id", Reply::Integer(1)),
        ("mode", Reply::text("standalone")),
        ("role", Reply::text("master")),
        ("modules", Reply::Array(Vec::new())),
    ];
    Reply::Map(
        fields
            .into_iter()
            .flat_map(|(name, value)| [Reply::text(name), value])
            .collect(),
    )
}

/// Returns a command's name, arity, flags, first key, last key and the step between keys.
fn describe(command: &Command) -> Reply {
    let (access, keys) = match command.action {
        Action::OneKey(access, _) => (Some(access), [1, 1, 1]),
        Action::EachKey(access, _, Combine::Pairs) => (Some(access), [1, -1, 2]),
        Action::EachKey(access, ..) => (Some(access), [1, -1, 1]),
        Action::Database | Action::Connection => (None, [0, 0, 0]),
    };
    let flag = access.map(|access| {
        Reply::Status(
            if access.1 == Writes::Never {
                "readonly"
            } else {
                "write"
            }
            .into(),
        )
    });
    let head = [
        Reply::text(command.name.to_lowercase()),
        Reply::Integer(command.arity.into()),
        Reply::Set(Vec::from_iter(flag)),
    ];
    // Categories, tips, specifications of keys, and subcommands.
    let unknown = std::iter::repeat_n(Reply::Array(Vec::new()), 4);
    Reply::Array(
        head.into_iter()
            .chain(keys.map(Reply::Integer))
            .chain(unknown)
            .collect(),
    )
}

/// Libraries choose their commands by this version. `EXPIRE NX` needs version 7.
pub(super) const REDIS_VERSION: &str = "7.2.4";
