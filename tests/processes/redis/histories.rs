//! Many connections at two fronts work on one key, which must be linearizable.

use std::collections::BTreeSet;
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::ensure;
use futures_util::future::try_join_all;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

use super::{Connection, Front};
use starling_tests::cluster::{Cluster, Options, STALLING_DISK};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_key_is_linearizable_at_two_fronts() -> anyhow::Result<()> {
    let cluster = start_nodes().await?;
    let (_fronts, mut connections) = connect_to_two_fronts(&cluster).await?;
    for (round, mix) in MIXES.repeat(8).into_iter().enumerate() {
        let prefix = if round % 5 == 2 { "lock:" } else { "" };
        let key = format!("{prefix}{round}");
        check_round(&mut connections, &key, mix, &Mutex::default()).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_key_is_linearizable_while_all_disks_stall() -> anyhow::Result<()> {
    let mut cluster = start_nodes().await?;
    cluster.preload(STALLING_DISK).await?;
    let (_fronts, mut connections) = connect_to_two_fronts(&cluster).await?;
    let flags = ["n1", "n2", "n3"].map(|it| cluster.directory().join(format!("{it}.syncs-stall")));
    let actions = Mutex::<Actions>::default();
    let stall = async {
        while actions.lock().unwrap().len() < 40 {
            tokio::task::yield_now().await;
        }
        flags.iter().try_for_each(|flag| fs::write(flag, ""))?;
        tokio::time::sleep(STALL).await;
        anyhow::Ok(flags.iter().try_for_each(fs::remove_file)?)
    };
    let mix = ["WINDOW", "WINDOW", "SET", "DEL", "GET", "WATCHED INCR"];
    tokio::try_join!(check_round(&mut connections, "key", &mix, &actions), stall)?;
    cluster.finish()
}

/// Longer than a front lets a command wait behind others.
const STALL: Duration = Duration::from_secs(11);

async fn start_nodes() -> anyhow::Result<Cluster> {
    Cluster::start(Options {
        nodes: 3,
        ..Options::default()
    })
    .await
}

async fn connect_to_two_fronts(cluster: &Cluster) -> anyhow::Result<([Front; 2], Vec<Connection>)> {
    let fronts = [Front::start(cluster).await?, Front::start(cluster).await?];
    let connections = fronts.iter().cycle().take(6).map(Front::connect);
    let connections = try_join_all(connections).await?;
    Ok((fronts, connections))
}

/// Sends random commands of a mix on all connections at once, and checks their replies.
async fn check_round(
    connections: &mut [Connection],
    key: &str,
    mix: &[&'static str],
    actions: &Mutex<Actions>,
) -> anyhow::Result<()> {
    let sessions = connections.iter_mut().enumerate();
    try_join_all(sessions.map(|(id, connection)| work(id, connection, key, mix, actions))).await?;
    let actions = actions.lock().unwrap().clone();
    let errors = actions.iter().filter_map(|(_, action)| match action {
        Action::Response(step) => step.reply.starts_with('-').then_some(&step.reply),
        Action::Call(_) => None,
    });
    let errors = BTreeSet::from_iter(errors);
    ensure!(
        WGLChecker::<Redis>::is_linearizable(History::from_actions(actions.clone())),
        "{key} is not linearizable, with the errors {errors:?}: {actions:?}"
    );
    Ok(())
}

#[test]
fn the_checker_refuses_a_value_that_was_taken_twice() {
    for taking in [("GETDEL", "7"), ("WATCHED INCR", "[:8]")] {
        assert!(!is_linearizable(&[("SET", "+OK"), taking, taking]));
    }
}

#[test]
fn the_checker_refuses_any_effect_of_a_command_that_was_put_off() {
    let put_off = ("SET", "-TRYAGAIN nothing was written");
    assert!(is_linearizable(&[put_off, ("GET", "nil")]));
    assert!(!is_linearizable(&[put_off, ("GET", "7")]));
}

/// Checks the commands and replies of one connection, whose every value is 7.
fn is_linearizable(steps: &[(&'static str, &str)]) -> bool {
    let actions = steps.iter().flat_map(|&(name, reply)| {
        let step = Step {
            name,
            value: 7,
            seen: "7".to_owned(),
            reply: reply.to_owned(),
        };
        [(0, Action::Call(step.clone())), (0, Action::Response(step))]
    });
    WGLChecker::<Redis>::is_linearizable(History::from_actions(actions.collect()))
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
            seen = watch_and_get(connection, key).await?;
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

async fn watch_and_get(connection: &mut Connection, key: &str) -> anyhow::Result<String> {
    loop {
        let watched = connection.ask(&format!("WATCH {key}")).await?;
        let seen = connection.ask(&format!("GET {key}")).await?;
        if !is_put_off(&watched) && !is_put_off(&seen) {
            ensure!(watched == "+OK", "WATCH {key}: {watched}");
            return Ok(seen);
        }
        connection.expect("UNWATCH", "+OK").await?;
    }
}

/// Returns true for a reply that promises that the command had no effect. Any command may get one
/// while the disks stall, as they can on a busy machine.
fn is_put_off(reply: &str) -> bool {
    reply.starts_with('-') && reply.contains("TRYAGAIN")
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
        _ if is_put_off(&step.reply) => (step.reply.clone(), key),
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
