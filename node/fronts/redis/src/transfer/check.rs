//! Tells from the statistics of a running Redis, and from some of its keys, whether it would fit.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use redis::InfoDict;
use serde::Serialize;

use super::redis_server::{Found, RedisServer, figure};
use crate::commands::{Command, option_for_lock, why_refused};
use listener::DATABASES;
use views::text::{excerpt, format_ttl, quantity};

/// The result of a check: the commands and keys that would not work in Starling.
#[derive(Debug, Default, Serialize)]
pub struct Fit {
    /// The commands that Starling refuses, with the number of their calls.
    pub commands: Vec<Misfit>,
    /// The keys that Starling cannot hold, with their count in the sample.
    pub keys: Vec<Misfit>,
    /// What the check could not see, or what behaves differently.
    pub unseen: Vec<String>,
    /// The number of keys in all databases.
    pub all_keys: u64,
    /// The number of keys that were read.
    pub sampled_keys: u64,
    /// An estimate of the bytes of one copy, before compression.
    pub bytes: u64,
}

/// Something that Starling refuses.
#[derive(Debug, Serialize)]
pub struct Misfit {
    /// The command, or one such key.
    pub name: String,
    /// How often the command or such a key was seen.
    pub count: u64,
    /// Why Starling refuses the command or key.
    pub reason: String,
}

/// Reads up to `sample` keys of each database.
pub async fn check(server: &RedisServer, sample: usize) -> anyhow::Result<Fit> {
    let mut fit = Fit::default();
    match server.info("commandstats").await {
        Ok(statistics) => fit.add_commands(&statistics),
        Err(error) => fit
            .unseen
            .push(format!("Its commands are not known: {error}")),
    }
    let general = server.info("default").await?;
    if let Some(seconds) = general.get::<u64>("uptime_in_seconds") {
        fit.unseen.push(format!(
            "Commands are known only since the server started {} ago, or since its \
             statistics were reset. Its replicas count their own.",
            format_ttl(Duration::from_secs(seconds))
        ));
    }
    if general
        .get::<String>("maxmemory_policy")
        .is_some_and(|it| it != "noeviction")
    {
        fit.unseen.push(EVICTS.to_owned());
    }
    for (number, keys) in server.database(0).await?.sizes().await? {
        fit.all_keys += keys;
        if number < DATABASES.into() {
            fit.add_sample(server, number, keys, sample).await?;
        } else {
            fit.add_key(
                format!("database {number}"),
                "the last database is 15".to_owned(),
            );
        }
    }
    if fit.sampled_keys < fit.all_keys {
        let left = quantity(fit.all_keys - fit.sampled_keys, "key");
        fit.unseen
            .push(format!("The sample left out {left}. --sample reads more."));
    }
    if !server.database(0).await?.has_tracking().await {
        fit.unseen.push(UNTRACKED.to_owned());
    }
    fit.unseen.push(LOCKS.to_owned());
    Ok(fit)
}

impl Fit {
    fn add_commands(&mut self, statistics: &InfoDict) {
        let calls = |name: &String| {
            let line: String = statistics.get(name)?;
            let probes =
                figure(&line, "failed_calls").filter(|_| name == "cmdstat_client|tracking");
            let calls = figure(&line, "calls")?.saturating_sub(probes.unwrap_or(0));
            Some((name.strip_prefix("cmdstat_")?.to_uppercase(), calls))
        };
        let all = BTreeMap::from_iter(statistics.keys().filter_map(calls).filter(|it| it.1 > 0));
        if all.is_empty() {
            self.unseen
                .push("The server has no statistics of commands.".to_owned());
        }
        for (name, &count) in &all {
            let command = name.split('|').next().unwrap_or(name);
            let is_supported = Command::all().any(|known| known.name == command);
            let reason = match &**name {
                "CLIENT|TRACKING" => {
                    Some("there is no client tracking; `copy --follow` uses it too")
                }
                _ if is_supported || OF_OPERATORS.split(' ').any(|it| it == command) => None,
                _ => Some(why_refused(command)),
            };
            self.commands.extend(reason.map(|reason| Misfit {
                name: excerpt(name.replace('|', " ").as_bytes(), NAME_WIDTH),
                count,
                reason: reason.to_owned(),
            }));
        }
        let used = LIMITED
            .iter()
            .filter(|(names, _)| names.iter().any(|it| all.contains_key(*it)));
        self.unseen.extend(used.map(|(_, text)| (*text).to_owned()));
    }

    /// `SCAN` returns keys in the order of their hashes, so its first ones are a random sample.
    async fn add_sample(
        &mut self,
        server: &RedisServer,
        number: u32,
        all: u64,
        sample: usize,
    ) -> anyhow::Result<()> {
        let database = server.database(number).await?;
        let (mut cursor, mut read, mut bytes) = (Some(0), 0, 0);
        while let Some(at) = cursor.filter(|_| read < sample) {
            let mut keys;
            (keys, cursor) = database.keys(at).await?;
            keys.truncate(sample - read);
            read += keys.len();
            for batch in keys.chunks(READS_AT_ONCE) {
                let found = try_join_all(batch.iter().map(|key| database.read(key))).await?;
                for (key, found) in batch.iter().zip(found) {
                    self.add_lock(key);
                    match found {
                        Found::Missing => {}
                        Found::Record(record) => bytes += record.contents.size(key).1 as u128,
                        Found::Misfit(why) => self.add_key(excerpt(key, NAME_WIDTH), why),
                    }
                }
            }
        }
        self.sampled_keys += all.min(read as u64);
        let estimate = bytes * u128::from(all) / read.max(1) as u128;
        self.bytes += u64::try_from(estimate).unwrap_or_default();
        Ok(())
    }

    fn add_lock(&mut self, key: &[u8]) {
        let Some(option) = option_for_lock(key) else {
            return;
        };
        let note = format!("Some keys are named like locks. Taking them needs {option}.");
        if self.unseen.len() < MOST_NOTES && !self.unseen.contains(&note) {
            self.unseen.push(note);
        }
    }

    fn add_key(&mut self, name: String, reason: String) {
        match self.keys.iter_mut().find(|misfit| misfit.reason == reason) {
            Some(misfit) => misfit.count += 1,
            None => self.keys.push(Misfit {
                name,
                count: 1,
                reason,
            }),
        }
    }
}

const READS_AT_ONCE: usize = 32;
const MOST_NOTES: usize = 30;
const NAME_WIDTH: usize = 60;
/// The commands that operators, replicas, monitors and this check send, and no application needs.
const OF_OPERATORS: &str = "ACL BGREWRITEAOF BGSAVE CLUSTER COMMANDLOG CONFIG DEBUG HPTTL LASTSAVE \
    LATENCY LOLWUT MEMORY MODULE MONITOR OBJECT PSYNC REPLCONF REPLICAOF ROLE SAVE SLAVEOF SLOWLOG \
    SYNC";
const LIMITED: [(&[&str], &str); 4] = [
    (
        &["EVAL", "EVALSHA"],
        "Scripts are used, and their keys are not counted. Each may use only KEYS[1].",
    ),
    (
        &["WATCH"],
        "WATCH is used. It takes one key, and its MULTI may use only that.",
    ),
    (
        &["MULTI"],
        "MULTI is used, and its keys are not counted. One that writes several keys is refused. If \
         it is only a pipeline, start the front with --allow-partial-multi.",
    ),
    (
        &["MSETNX", "ZADD"],
        "Options are not counted. MSETNX takes one key, and ZADD has no INCR.",
    ),
];
const UNTRACKED: &str = "CLIENT TRACKING is missing or denied, so changes cannot be followed. Stop \
    the writers, and then run `finish` without --wait.";
const EVICTS: &str = "The server may evict keys. Starling does not: give its databases a limit and \
                      a default time to live.";
const LOCKS: &str = "Locks that are not held now cannot be seen. Name all locks with --strong when \
                     you start the first front. Such a key holds less than 1 MiB, and its time to \
                     live is at most 366 days.";
