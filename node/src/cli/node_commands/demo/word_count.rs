//! The second part of the job: counts the words of the licence texts, while the nodes change.
//!
//! Eight clients, each with its own connections, share the words. Each word is one increment. A new
//! node joins. After a third of the words one node is killed with SIGKILL, and after two thirds it
//! is restarted. Then the first node leaves. If an error leaves the outcome of an increment open,
//! the client repeats it with the same operation id, so it counts once.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use tokio::task::JoinSet;

use super::cluster::DemoCluster;
use super::steps::Steps;
use super::{IS_UNOPTIMISED, ring_changes, run_tool};
use starling::{Bucket, Client, Kind, OuterRetries};
use views::clock::Stopwatch;
use views::text::{group_digits, per_second};

/// The counters that the cluster must have after the job, as standard tools count them.
pub(super) type WordCounts = BTreeMap<String, i64>;

/// Counts the words in the cluster. Returns the counts of standard tools.
pub(super) async fn run(
    client: &Client,
    cluster: &mut DemoCluster,
    steps: &Steps,
) -> anyhow::Result<WordCounts> {
    let watch = Stopwatch::start();
    let text = read_licences(Path::new(LICENCES))?;
    let file = cluster.directory().join("words.txt");
    fs::write(&file, &text).context("writing the words")?;
    let expected = count_with_uniq(&file)?;
    let words = Arc::new(split_words(&text));
    let total = u64::try_from(words.len())?;
    let distinct = u64::try_from(expected.len())?;
    steps.done(
        format_args!(
            "tr, sort and uniq count {} words, {} of them distinct",
            group_digits(total),
            group_digits(distinct)
        ),
        watch.elapsed(),
    )?;
    client.create_bucket(WORDS).kind(Kind::Counter).await?;
    let watch = Stopwatch::start();
    let done = Arc::new(AtomicU64::new(0));
    let mut clients = start_clients(&cluster.url(), &words, &done).await?;
    if cluster.len() == 1 {
        steps.event("a single node is not killed, because no other could take over")?;
    } else {
        let mut progress = Progress {
            clients: &mut clients,
            done: &done,
            total,
        };
        change_nodes(client, cluster, &mut progress, steps).await?;
    }
    while let Some(finished) = clients.join_next().await {
        finished.context("the task of a client has failed")??;
    }
    let rate = per_second(total, watch.elapsed());
    steps.done(
        format_args!(
            "{} increments by {CLIENTS} clients, {rate} a second",
            group_digits(total)
        ),
        watch.elapsed(),
    )?;
    if cluster.len() > 1 {
        finish_ring_changes(client, cluster, steps).await?;
    }
    Ok(expected)
}

async fn start_clients(
    url: &str,
    words: &Arc<Vec<String>>,
    done: &Arc<AtomicU64>,
) -> anyhow::Result<JoinSet<anyhow::Result<()>>> {
    let mut clients = JoinSet::new();
    for first in 0..CLIENTS {
        let client = Client::connect_url(url).await?;
        let words = Arc::clone(words);
        let done = Arc::clone(done);
        clients.spawn(async move {
            let bucket = client.bucket(WORDS);
            for word in words.iter().skip(first).step_by(CLIENTS) {
                increment(&client, &bucket, word).await?;
                done.fetch_add(1, Ordering::Relaxed);
            }
            client.close().await;
            Ok(())
        });
    }
    Ok(clients)
}

/// Increments the counter of a word. Retries use the same operation id.
async fn increment(client: &Client, bucket: &Bucket, word: &str) -> anyhow::Result<()> {
    let operation = client.next_operation();
    let mut retries = OuterRetries::start();
    loop {
        let add = bucket.counter(word).add(1).operation_id(operation);
        match add.tried_before(retries.age()).await {
            Ok(_) => return Ok(()),
            Err(error) => retries
                .wait(error)
                .await
                .with_context(|| format!("counting {word:?}"))?,
        }
    }
}

/// The clients, and how many of all increments they have done.
struct Progress<'a> {
    clients: &'a mut JoinSet<anyhow::Result<()>>,
    done: &'a AtomicU64,
    total: u64,
}

impl Progress<'_> {
    /// Waits until this many thirds of the increments are done, and returns how many are. Fails if
    /// a client fails.
    async fn wait_for_thirds(&mut self, thirds: u64) -> anyhow::Result<String> {
        while self.done.load(Ordering::Relaxed) < self.total / 3 * thirds {
            if let Some(finished) = self.clients.try_join_next() {
                finished.context("the task of a client has failed")??;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(group_digits(self.done.load(Ordering::Relaxed)))
    }
}

/// Lets a node join, kills and restarts another one, and lets the first one leave.
async fn change_nodes(
    client: &Client,
    cluster: &mut DemoCluster,
    progress: &mut Progress<'_>,
    steps: &Steps,
) -> anyhow::Result<()> {
    let victim = cluster.len().saturating_sub(2);
    let name = cluster.name(victim).to_owned();
    let new = ring_changes::join(client, cluster).await?;
    let new = cluster.name(new);
    steps.event(format_args!(
        "{new} joins, and receives its share of the data"
    ))?;
    let count = progress.wait_for_thirds(1).await?;
    cluster.kill(victim).await?;
    steps.event(format_args!(
        "{name} killed with SIGKILL after {count} increments"
    ))?;
    let count = progress.wait_for_thirds(2).await?;
    let watch = Stopwatch::start();
    cluster.start(victim).await?;
    steps.done(
        format_args!("{name} restarted after {count} increments"),
        watch.elapsed(),
    )?;
    ring_changes::leave(client, cluster.id(0)?).await?;
    steps.event(format_args!(
        "{} leaves, and hands over its data",
        cluster.name(0)
    ))
}

/// Waits until the first node has handed over its data, and stops it.
async fn finish_ring_changes(
    client: &Client,
    cluster: &mut DemoCluster,
    steps: &Steps,
) -> anyhow::Result<()> {
    let watch = Stopwatch::start();
    let name = cluster.name(0).to_owned();
    ring_changes::retire(client, cluster, 0).await?;
    let nodes = cluster.len();
    steps.done(
        format_args!("{name} has left, and the {nodes} others have all data"),
        watch.elapsed(),
    )
}

/// Reads the licence texts, repeated until they have [`MIN_WORDS`] words.
fn read_licences(directory: &Path) -> anyhow::Result<Vec<u8>> {
    let mut texts = Vec::new();
    for path in files(directory)? {
        let mut text = fs::read(&path).with_context(|| path.display().to_string())?;
        // Separates the last word of a text from the first word of the next.
        text.push(b'\n');
        texts.push((split_words(&text).len(), text));
    }
    if texts.iter().all(|(words, _)| *words == 0) {
        texts.push((split_words(OWN_LICENCE).len(), OWN_LICENCE.to_vec()));
    }
    let mut all = Vec::new();
    let mut words = 0;
    for (count, text) in texts.iter().cycle() {
        all.extend_from_slice(text);
        words += count;
        if words >= MIN_WORDS {
            break;
        }
    }
    Ok(all)
}

/// Lists the files in a directory, if it exists. Links are resolved, so each text appears once.
fn files(directory: &Path) -> anyhow::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let path = fs::canonicalize(entry?.path())?;
        if client_commands::text::is_file(&path) {
            files.insert(path);
        }
    }
    Ok(files)
}

/// Splits a text into runs of the letters A to Z and a to z, as `tr -cs A-Za-z '\n'` does.
fn split_words(text: &[u8]) -> Vec<String> {
    let words = text
        .split(|byte| !byte.is_ascii_alphabetic())
        .filter(|word| !word.is_empty());
    words
        .map(|word| word.iter().copied().map(char::from).collect())
        .collect()
}

/// Counts the words in a file with standard tools, which know nothing of Starling.
fn count_with_uniq(file: &Path) -> anyhow::Result<WordCounts> {
    parse(&run_tool(
        Command::new("sh").args(["-c", PIPELINE, "sh"]).arg(file),
    )?)
}

/// Parses the output of `uniq -c`. A text that does not start with a letter gives one line without
/// a word.
fn parse(counted: &str) -> anyhow::Result<WordCounts> {
    let mut words = WordCounts::new();
    for line in counted.lines() {
        let mut parts = line.split_whitespace();
        let (Some(count), word) = (parts.next(), parts.next()) else {
            continue;
        };
        let count = count
            .parse()
            .with_context(|| format!("uniq printed {line:?}"))?;
        if let Some(word) = word {
            words.insert(word.to_owned(), count);
        }
    }
    Ok(words)
}

pub(super) const WORDS: &str = "words";
const LICENCES: &str = "/usr/share/common-licenses";
const OWN_LICENCE: &[u8] = include_bytes!("../../../../LICENSE");
const PIPELINE: &str = "export LC_ALL=C; tr -cs 'A-Za-z' '\\n' < \"$1\" | sort | uniq -c";
const MIN_WORDS: usize = if IS_UNOPTIMISED { 5_000 } else { 60_000 };
const CLIENTS: usize = 8;

#[cfg(test)]
mod tests {
    use super::{MIN_WORDS, WordCounts, count_with_uniq, fs, parse, read_licences, split_words};

    #[test]
    fn a_system_without_licence_texts_has_enough_words() {
        let directory = tempfile::tempdir().unwrap();
        let text = read_licences(&directory.path().join("missing")).unwrap();
        assert!(split_words(&text).len() >= MIN_WORDS);
    }

    #[test]
    fn words_are_runs_of_letters() {
        assert_eq!(
            split_words(b"The GPL-3, isn't\xff it?"),
            ["The", "GPL", "isn", "t", "it"]
        );
    }

    #[test]
    fn standard_tools_count_the_same_words() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("words.txt");
        let text = b"  The cat; the Cat\nthe end 42 \xc3\xa9t\xc3\xa9";
        fs::write(&file, text).unwrap();
        let mut ours = WordCounts::new();
        for word in split_words(text) {
            *ours.entry(word).or_default() += 1;
        }
        assert_eq!(count_with_uniq(&file).unwrap(), ours);
    }

    #[test]
    fn a_line_without_a_word_counts_nothing() {
        assert_eq!(
            parse("      1 \n      2 a\n").unwrap(),
            WordCounts::from([("a".to_owned(), 2)])
        );
    }
}
