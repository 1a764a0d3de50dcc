//! A client that sends 200 requests a second throughout the drill, and checks every answer.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use futures_util::future::try_join_all;
use tokio::time::{Instant, interval_at};

use crate::data::Data;
use crate::recorder::Recorder;
use starling::{Client, Kind};

/// Runs until an answer is wrong. Failed requests are only counted.
pub async fn run(client: Client, data: Arc<Data>, recorder: Arc<Recorder>) -> anyhow::Result<()> {
    client.create_bucket(COUNTERS).kind(Kind::Counter).await?;
    client.create_bucket(STRONG).strong().await?;
    let callers = (0..CALLERS).map(|number| {
        let caller = Caller {
            client: &client,
            data: &data,
            key: number.to_string(),
            counter: 0..=0,
            strong: 0..=0,
        };
        caller.run(number, &recorder)
    });
    try_join_all(callers).await.map(drop)
}

/// Sends one request at a time. A failed write may have been applied, so it widens a range.
struct Caller<'a> {
    client: &'a Client,
    data: &'a Data,
    key: String,
    /// The values that the caller's counter may have.
    counter: RangeInclusive<i64>,
    /// The values that the caller's strong key may have.
    strong: RangeInclusive<i64>,
}

impl Caller<'_> {
    async fn run(mut self, number: u32, recorder: &Recorder) -> anyhow::Result<()> {
        let mut schedule = interval_at(Instant::now() + PERIOD * number / CALLERS, PERIOD);
        loop {
            // Latency counts from when the request was due, so a slow answer hides no others.
            let due = schedule.tick().await;
            let error = self.request().await.err();
            let error = error
                .map(anyhow::Error::downcast::<starling::Error>)
                .transpose()?;
            recorder.count_request(due.elapsed(), error);
        }
    }

    async fn request(&mut self) -> anyhow::Result<()> {
        let key = self.key.as_str();
        let counter = self.client.bucket(COUNTERS).counter(key);
        match fastrand::u8(..20) {
            0 => {
                let next = self.strong.end() + 1;
                self.strong = *self.strong.start()..=next;
                self.client
                    .strong(STRONG)
                    .put(key, next.to_string())
                    .await?;
                self.strong = next..=next;
            }
            1 => {
                let found = match self.client.strong(STRONG).get(key).await? {
                    Some(found) => std::str::from_utf8(&found.value)?.parse()?,
                    None => 0,
                };
                ensure!(
                    self.strong.contains(&found),
                    "strong key {key} is {found}, not in {:?}",
                    self.strong
                );
            }
            2..10 => {
                self.counter = *self.counter.start()..=self.counter.end() + 1;
                counter.add(1).await?;
                self.counter = self.counter.start() + 1..=*self.counter.end();
            }
            10..15 => {
                let found = counter.read().await?.value();
                ensure!(
                    self.counter.contains(&found),
                    "counter {key} is {found}, not in {:?}",
                    self.counter
                );
            }
            _ => {
                let group = fastrand::usize(..self.data.groups());
                self.data.check(self.client, group, "").await?;
            }
        }
        Ok(())
    }
}

const COUNTERS: &str = "steady-counters";
const STRONG: &str = "steady-strong";
const CALLERS: u32 = 100;
const PERIOD: Duration = Duration::from_millis(500);
