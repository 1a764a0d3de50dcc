//! Random commands get the same replies from a front as from Valkey.
//!
//! `STARLING_REDIS_SEED` chooses other commands.

mod forms;
mod scripts;

use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::ensure;
use fastrand::Rng;

use super::server::{Server, VALKEY};
use super::{Connection, Reply, start};
use forms::{ANY_KEYS, EQUAL_SCORES, LISTS, ONE_KEY, SCRIPTS, SORTED_SETS, UNORDERED};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_commands_get_the_replies_of_valkey() -> anyhow::Result<()> {
    let (cluster, front) = start(3).await?;
    let Some(valkey) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let mut both = [front.connect().await?, valkey.connect().await?];
    refuses_the_other_commands(&mut both).await?;
    let seed = std::env::var("STARLING_REDIS_SEED").map_or(Ok(1), |seed| seed.parse())?;
    let mut generator = Generator::new(seed);
    let mut sent = Vec::new();
    for round in 0..ROUNDS {
        let commands = match round {
            _ if round == ROUNDS / 2 => vec![words("HELLO 3")],
            _ if round % (ROUNDS / 2) == 1 => Vec::from_iter(
                scripts::SCRIPTS
                    .iter()
                    .map(|script| ["EVAL", script, "1", "script"].map(str::to_owned).to_vec()),
            ),
            _ if round % 500 == 499 => vec![words("FLUSHDB")],
            _ => generator.pipeline(),
        };
        let mut replies = Vec::new();
        for connection in &mut both {
            replies.push(run(connection, &commands).await?);
        }
        sent.extend(commands.iter().map(|words| words.join(" ")));
        let recent = sent[sent.len().saturating_sub(40)..].join("\n");
        for (at, words) in commands.iter().enumerate() {
            let (own, expected) = (&replies[0][at], &replies[1][at]);
            ensure!(
                words[0] == "HELLO" || agree(&words[0], own, expected),
                "{recent}\n{words:?} got {own:?} instead of {expected:?}"
            );
        }
        if round % 100 == 0 {
            ensure!(
                scan(&mut both[0]).await? == scan(&mut both[1]).await?,
                "{recent}"
            );
        }
    }
    cluster.finish()
}

#[test]
fn the_oracle_gets_every_command_on_keys() {
    let all = [
        ONE_KEY,
        SORTED_SETS,
        EQUAL_SCORES,
        LISTS,
        UNORDERED,
        ANY_KEYS,
    ]
    .concat()
    .join(" ");
    let known = BTreeSet::from_iter(all.split(' ').chain(["SCAN", "FLUSHDB"]));
    // The last two rows are the groups, and the commands of a connection.
    for row in redis_front::command_table().lines().rev().skip(2).take(8) {
        for name in row.split('|').nth(2).unwrap().split(',') {
            assert!(known.contains(name.trim()), "{name}");
        }
    }
}

/// Clients take `ERR` for an answer of Redis. Only what they try when they connect may get it.
async fn refuses_the_other_commands([front, valkey]: &mut [Connection; 2]) -> anyhow::Result<()> {
    let names = |list: String| {
        let names = list.trim_matches(['[', ']']).split(' ');
        BTreeSet::from_iter(names.filter(|name| !name.contains('|')).map(str::to_owned))
    };
    let own = names(front.ask("COMMAND LIST").await?);
    let mut with_err = Vec::new();
    for name in names(valkey.ask("COMMAND LIST").await?).difference(&own) {
        if !front.ask(name).await?.starts_with("-UNSUPPORTED ") {
            with_err.push(name.clone());
        }
    }
    let probes = "asking cluster commandlog config latency module readwrite role slowlog";
    ensure!(with_err.join(" ") == probes, "{with_err:?}");
    Ok(())
}

async fn run(connection: &mut Connection, commands: &[Vec<String>]) -> anyhow::Result<Vec<Reply>> {
    for words in commands {
        connection.send(words).await?;
    }
    let mut replies = Vec::new();
    for _ in commands {
        replies.push(connection.receive().await?);
    }
    Ok(replies)
}

async fn scan(connection: &mut Connection) -> anyhow::Result<BTreeSet<Reply>> {
    let mut keys = BTreeSet::new();
    let mut cursor = "0".to_owned();
    loop {
        let reply = connection
            .call(&["SCAN", &cursor, "MATCH", "*[^b]", "COUNT", "1"])
            .await?;
        let Reply::Many(_, parts) = &reply else {
            anyhow::bail!("{reply:?}")
        };
        let [next, Reply::Many(_, found)] = &parts[..] else {
            anyhow::bail!("{reply:?}")
        };
        keys.extend(found.iter().cloned());
        cursor = next.text();
        if cursor == "0" {
            return Ok(keys);
        }
    }
}

/// Compares errors by their code, collections without their order, and times within a margin.
fn agree(command: &str, own: &Reply, expected: &Reply) -> bool {
    match (own, expected) {
        (Reply::Line(own), Reply::Line(expected)) if own.starts_with('-') => {
            own.split(' ').next() == expected.split(' ').next()
        }
        (Reply::Line(own), Reply::Line(expected))
            if (command.ends_with("TTL") || command.ends_with("TIME")) && own != expected =>
        {
            let margin = if command.starts_with('P') {
                SLOT * 1_000
            } else {
                SLOT
            };
            let time = |line: &str| line[1..].parse::<u64>().ok();
            time(own)
                .zip(time(expected))
                .is_some_and(|(a, b)| a.abs_diff(b) < margin / 2)
        }
        (Reply::Many(_, own), Reply::Many(_, expected)) if command.ends_with("SCAN") => {
            own[0] == expected[0] && agree("KEYS", &own[1], &expected[1])
        }
        (Reply::Many(mark, own), Reply::Many(expected_mark, expected)) => {
            let sorted = |all: &[Reply]| {
                let mut groups =
                    Vec::from_iter(all.chunks(if command == "HGETALL" { 2 } else { 1 }));
                if ["HGETALL", "HKEYS", "HVALS", "SMEMBERS", "KEYS"].contains(&command) {
                    groups.sort();
                }
                groups.concat()
            };
            mark == expected_mark
                && own.len() == expected.len()
                && sorted(own)
                    .iter()
                    .zip(&sorted(expected))
                    .all(|(a, b)| agree("", a, b))
        }
        _ => own == expected,
    }
}

struct Generator {
    random: Rng,
    /// In seconds since the epoch. They lie so far apart that `GT` and `LT` are never close.
    deadlines: Vec<u64>,
}

impl Generator {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let first = now() + 3_600;
        let mut deadlines = Vec::from_iter((0..4_000).map(|slot| first + slot * SLOT));
        random.shuffle(&mut deadlines);
        Self { random, deadlines }
    }

    fn pipeline(&mut self) -> Vec<Vec<String>> {
        let count = self.random.usize(1..5);
        let (exact, keys) = self.pick(&[
            (ONE_KEY, KEYS),
            (ONE_KEY, KEYS),
            (ONE_KEY, KEYS),
            (SORTED_SETS, &["a", "scores", "scores", "lock:scores"]),
            (EQUAL_SCORES, &["names"]),
            (LISTS, &["b", "list", "list", "lock:list"]),
        ]);
        let key = self.pick(keys);
        match self.random.u8(..10) {
            0 => {
                let inside = Vec::from_iter((0..count).map(|_| self.command(exact, key)));
                let end = self.pick(&["EXEC", "EXEC", "EXEC", "DISCARD"]);
                let watch = self.pick(&["WATCH key", "WATCH key", "UNWATCH", "PING"]);
                let between = self.pick(&["EXISTS key", "UNWATCH", "DEL key", "GETDEL key"]);
                let before = [watch, between].map(|form| self.command(&[form], key));
                [
                    before.to_vec(),
                    vec![words("MULTI")],
                    inside,
                    vec![words(end)],
                ]
                .concat()
            }
            1 => {
                let head = ["EVAL", self.pick(SCRIPTS), "1", key].map(str::to_owned);
                let mut inner = self.command(exact, key);
                inner.drain(1..inner.len().min(2));
                vec![[head.to_vec(), inner].concat()]
            }
            _ => (0..count)
                .map(|_| {
                    let forms = self.pick(&[exact, exact, exact, exact, UNORDERED, ANY_KEYS]);
                    // Nothing may be renamed to the key whose scores are equal.
                    let other = self.pick(if exact == EQUAL_SCORES { KEYS } else { keys });
                    let key = match (forms == ANY_KEYS, exact == EQUAL_SCORES) {
                        (true, true) => other,
                        (false, true) => key,
                        (_, false) => self.pick(&[key, key, other]),
                    };
                    self.command(forms, key)
                })
                .collect(),
        }
    }

    /// Fills in a form. One in thirty commands lacks its last word.
    fn command(&mut self, forms: &[&'static str], key: &'static str) -> Vec<String> {
        let form = self.pick(forms);
        let mut words = Vec::from_iter(form.split(' ').map(|word| self.word(word, key)));
        if words.len() > 2 && self.random.u8(..30) == 0 {
            words.pop();
        }
        words
    }

    fn word(&mut self, word: &'static str, key: &'static str) -> String {
        let choices: &[&str] = match word {
            "key" => &[key],
            "any" => KEYS,
            "value" if self.random.bool() => &["", "tea", "01", "1.5", " 1", "a\r\nb"],
            "value" | "number" => NUMBERS,
            "name" => &["a", "b", "c", "\u{e9} \0"],
            "index" => &["0", "1", "2", "5", "-1", "-2", "-9", "9223372036854775807"],
            "score" | "end" if self.random.u8(..20) == 0 => &["x", "nan", "1 "],
            "end" if self.random.bool() => &["(1", "(2.5", "-inf", "+inf", "(-inf", "(inf"],
            "score" | "end" => &[
                "1",
                "1",
                "2.5",
                "-0",
                "-3",
                "1e30",
                "1798673028144669",
                "inf",
            ],
            "lex" => &["-", "+", "[a", "(a", "[c", "(1", "[", "b"],
            "if" => &["NX", "XX", "nx", "GET", "KEEPTTL"],
            "when" => &["NX", "XX", "GT", "lt"],
            "pattern" => &["*", "[ab]", "l?ck:*", "[^a]", "\\a", "*:[a-c]"],
            "s" | "ms" | "at" | "mat" if self.random.u8(..8) == 0 => &["0", "-1", "x", "1.5"],
            "s" | "ms" | "at" | "mat" => {
                let deadline = self.deadlines.pop().unwrap();
                let seconds = if word.ends_with("at") {
                    deadline
                } else {
                    deadline - now()
                };
                return (seconds * if word.starts_with('m') { 1_000 } else { 1 }).to_string();
            }
            _ => &[word],
        };
        self.pick(choices).to_owned()
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.usize(..choices.len())]
    }
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_secs()
}

const ROUNDS: usize = 3_000;
/// The seconds between two deadlines.
const SLOT: u64 = 20;
const KEYS: &[&str] = &["a", "b", "c", "lock:a"];
const NUMBERS: &[&str] = &[
    "0",
    "1",
    "-7",
    "40",
    "-9223372036854775808",
    "9223372036854775807",
];
