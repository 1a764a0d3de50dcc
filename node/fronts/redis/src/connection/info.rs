//! `INFO`, with the fields that libraries and `redis_exporter` read. It leaves out what has no
//! meaning here, such as the memory of the data.

use std::fmt::Write;

use bytes::Bytes;

use super::introspection::REDIS_VERSION;
use super::{Front, MAX_CONNECTIONS};
use crate::commands::Command;
use crate::resp::Reply;
use listener::{Access, User};

/// Returns the sections with these names, or all.
pub(super) fn info(front: &Front, user: &User, names: &[Bytes]) -> Reply {
    let is_named = |name: &str| {
        names
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name.as_bytes()))
    };
    let has_all = names.is_empty() || ["default", "all", "everything"].into_iter().any(is_named);
    let sections = sections(front, user)
        .into_iter()
        .filter(|(name, _)| has_all || is_named(name));
    let texts = Vec::from_iter(sections.map(|(name, lines)| format!("# {name}\n{lines}")));
    Reply::text(texts.join("\n").replace('\n', "\r\n"))
}

fn sections(front: &Front, user: &User) -> [(&'static str, String); 9] {
    let metrics = &front.store.metrics;
    let (mut commands, mut processed) = (String::new(), 0);
    for command in Command::all() {
        let (calls, usec) = metrics.of_command(command.name);
        processed += calls;
        if calls > 0 {
            let (name, each) = (command.name.to_lowercase(), usec as f64 / calls as f64);
            let line = format_args!("calls={calls},usec={usec},usec_per_call={each:.2}");
            writeln!(commands, "cmdstat_{name}:{line}").unwrap_or_default();
        }
    }
    let server = format!(
        "redis_version:{REDIS_VERSION}\nserver_name:starling\nstarling_version:{}\n\
         redis_mode:standalone\nuptime_in_seconds:{}\n",
        env!("CARGO_PKG_VERSION"),
        front.started.elapsed().as_secs()
    );
    let connections = metrics.connections.get();
    let clients = format!("connected_clients:{connections}\nmaxclients:{MAX_CONNECTIONS}\n");
    // Exporters already read `aof_last_write_status` as a sign that writes fail.
    let status = front
        .readiness
        .check(Some("quorum"))
        .map_or("err", |()| "ok");
    let stats = format!(
        "total_commands_processed:{processed}\ntotal_error_replies:{}\nevicted_keys:0\n",
        metrics.errors()
    );
    // Exporters skip a line without `expires`, so the unknown count is given as `nan`.
    let keys = front.store.key_counts().into_iter();
    let keys = keys.filter(|&(number, _)| user.has_database(number, Access::Read));
    let keys = keys.map(|(number, keys)| format!("db{number}:keys={keys},expires=nan\n"));
    [
        ("Server", server),
        ("Clients", clients),
        ("Memory", "maxmemory_policy:noeviction\n".to_owned()),
        (
            "Persistence",
            format!("loading:0\naof_last_write_status:{status}\n"),
        ),
        ("Stats", stats),
        ("Replication", "role:master\n".to_owned()),
        ("Commandstats", commands),
        ("Cluster", "cluster_enabled:0\n".to_owned()),
        ("Keyspace", keys.collect()),
    ]
}
