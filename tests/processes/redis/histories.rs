//! Many connections at two fronts work on one key, which must be linearizable.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Mutex;

use anyhow::ensure;
use futures_util::future::try_join_all;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

use super::{Connection, Front, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_key_is_linearizable_at_two_fronts() -> anyhow::Result<()> {
    let (cluster, first) = start(3).await?;
    let second = Front::start(&cluster).await?;
    let mut connections = Vec::new();
    for front in [&first, &second].repeat(3) {
        connections.push(front.connect().await?);
    }
    for (round, mix) in MIXES.repeat(8).into_iter().enumerate() {
        let prefix = if round % 5 == 2 { "lock:" } else { "" };
        let key = format!("{prefix}{round}");
        let actions = Mutex::default();
        let sessions = connections.iter_mut().enumerate();
        try_join_all(sessions.map(|(id, connection)| work(id, connection, &key, mix, &actions)))
            .await?;
        let actions = actions.into_inner().unwrap();
        let history = History::from_actions(actions.clone());
        ensure!(
            WGLChecker::<Redis>::is_linearizable(history),
            "{key}: {actions:?}"
        );
    }
    cluster.finish()
}

#[test]
fn the_checker_refuses_a_value_that_was_taken_twice() {
    for (name, reply) in [("GETDEL", "7"), ("WATCHED INCR", "[:8]")] {
        let steps = [("SET", "+OK"), (name, reply), (name, reply)];
        let actions = steps.into_iter().flat_map(|(name, reply)| {
            let step = Step {
                name,
                value: 7,
                seen: "7".to_owned(),
                reply: reply.to_owned(),
            };
            [(0, Action::Call(step.clone())), (0, Action::Response(step))]
        });
        let history = History::from_actions(actions.collect());
        assert!(!WGLChecker::<Redis>::is_linearizable(history));
    }
}

async fn work(
    id: usize,
    connection: &mut Connection,
    key: &str,
    mix: &[&'static str],
    actions: &Mutex<Actions>,
) -> anyhow::Result<()> {
    let seed = BuildHasherDefault::<DefaultHasher>::new().hash_one((key, id));
    let mut random = fastrand::Rng::with_seed(seed);
    for number in 0..15 {
        let name = mix[random.usize(..mix.len())];
        let value = (id * 100 + number) * 1_000;
        let mut seen = String::new();
        if name.starts_with("WATCHED") {
            connection.expect(&format!("WATCH {key}"), "+OK").await?;
            seen = connection.ask(&format!("GET {key}")).await?;
            connection.expect("MULTI", "+OK").await?;
            let change = match name {
                "WATCHED SET" => format!("SET {key} {value}"),
                _ => format!("INCR {key}"),
            };
            connection.expect(&change, "+QUEUED").await?;
        }
        let mut step = Step {
            name,
            value,
            seen,
            reply: String::new(),
        };
        actions
            .lock()
            .unwrap()
            .push((id, Action::Call(step.clone())));
        let line = match name {
            "SET" | "GETSET" => format!("{name} {key} {value}"),
            "NX" | "XX" => format!("SET {key} {value} {name}"),
            "WINDOW" => format!("SET {key} {value} NX PX 20"),
            "HGET" | "HDEL" => format!("{name} {key} f"),
            "HSET" | "HSETNX" => format!("{name} {key} f {value}"),
            "HINCRBY" => format!("{name} {key} f 1"),
            "OTHER" => format!("HSET {key} other{id}-{number} 1"),
            "WATCHED SET" | "WATCHED INCR" => "EXEC".to_owned(),
            _ => format!("{name} {key}"),
        };
        step.reply = connection.ask(&line).await?;
        actions.lock().unwrap().push((id, Action::Response(step)));
    }
    Ok(())
}

#[derive(Debug, Clone)]
struct Step {
    name: &'static str,
    value: usize,
    /// What the client has read under its watch.
    seen: String,
    reply: String,
}

/// Calls and responses, each with its connection.
type Actions = Vec<(usize, Action<Step>)>;
/// A number, and whether it expires.
type Key = Option<(usize, bool)>;

struct Redis;

impl Specification for Redis {
    /// What the key may be: one that expires can do so before any step.
    type State = BTreeSet<Key>;
    type Operation = Step;

    fn init() -> Self::State {
        BTreeSet::from([None])
    }

    fn apply(step: &Step, possible: &Self::State) -> (bool, Self::State) {
        let before = possible
            .iter()
            .flat_map(|&key| [key, key.filter(|(_, expires)| !expires)]);
        let results = before.map(|key| run(step, key));
        let after: Self::State = results
            .filter_map(|(reply, key)| (reply == step.reply).then_some(key))
            .collect();
        (!after.is_empty(), after)
    }
}

fn run(step: &Step, key: Key) -> (String, Key) {
    let shown = key.map_or("nil".to_owned(), |(number, _)| number.to_string());
    let assigned = Some((step.value, step.name == "WINDOW"));
    match (step.name, key) {
        // A watch also notices a write of the same value.
        ("WATCHED SET" | "WATCHED INCR", _) if step.reply == "*-1" || step.seen != shown => {
            ("*-1".to_owned(), key)
        }
        ("WATCHED SET", _) => ("[+OK]".to_owned(), assigned),
        ("WATCHED INCR", _) => {
            let (number, expires) = key.unwrap_or_default();
            (format!("[:{}]", number + 1), Some((number + 1, expires)))
        }
        ("GET" | "HGET", _) => (shown, key),
        ("OTHER", _) => (":1".to_owned(), key),
        ("HSETNX", Some(_)) => (":0".to_owned(), key),
        ("HSET" | "HSETNX", _) => (format!(":{}", u8::from(key.is_none())), assigned),
        ("GETDEL", _) => (shown, None),
        ("GETSET", _) => (shown, assigned),
        ("DEL" | "HDEL", _) => (format!(":{}", key.iter().count()), None),
        ("INCR" | "HINCRBY", _) => {
            let (number, expires) = key.unwrap_or_default();
            (format!(":{}", number + 1), Some((number + 1, expires)))
        }
        ("NX" | "WINDOW", Some(_)) | ("XX", None) => ("nil".to_owned(), key),
        _ => ("+OK".to_owned(), assigned),
    }
}

const MIXES: [&[&str]; 11] = [
    &["WATCHED INCR", "WATCHED SET"],
    &["WATCHED INCR", "WATCHED SET", "INCR", "GET"],
    &["WATCHED INCR", "WATCHED SET", "SET", "DEL", "WINDOW"],
    &["HGET", "HSET", "HSETNX", "HDEL", "HINCRBY"],
    &["HGET", "HSET", "HSETNX", "HDEL", "HINCRBY", "OTHER"],
    &["DEL", "XX", "NX", "GET"],
    &["SET", "GETDEL", "GETDEL"],
    &["WINDOW", "INCR", "INCR", "GET"],
    &["WINDOW", "WINDOW", "SET", "DEL", "GET"],
    &["INCR", "INCR", "INCR", "DEL"],
    &["GET", "SET", "NX", "XX", "DEL", "GETDEL", "GETSET", "INCR"],
];
