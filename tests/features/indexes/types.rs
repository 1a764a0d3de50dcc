//! A typed find returns the documents that the same comparison selects in Rust, or is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use anyhow::{bail, ensure};
use chrono::{DateTime, FixedOffset, NaiveDate, TimeDelta, Utc};
use fastrand::Rng;
use futures_util::future::try_join_all;
use rust_decimal::Decimal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use starling::ValueOrder::{Decimals, Numbers, Text, Times};
use starling::field::{Max, Set, Whole};
use starling::{
    Client, Document, ErrorKind, Find, IndexDefinition, IndexedValue, Kind, ValueOrder,
};
use starling_tests::cluster::{Cluster, Options};

/// The same value as a field, and as the member of a register.
#[derive(Serialize, Deserialize)]
struct Row<V> {
    value: Option<V>,
    parts: Option<Whole<BTreeMap<String, V>>>,
}

impl<V> Default for Row<V> {
    fn default() -> Self {
        Self {
            value: None,
            parts: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
enum Status {
    Open,
    Closed,
    Waiting(u8),
}

#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
enum Price {
    Fixed(Decimal),
}

#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
struct Newtype<T>(T);

/// The orders in which equality must work, and those in which ranges must work.
type Required<'a> = [&'a [ValueOrder]; 2];

const TIMES: Required<'_> = [&[Times], &[Times]];
const UNIQUE_TIMES: Required<'_> = [&[Text, Times], &[Times]];
const EQUALITY: Required<'_> = [&[Text], &[]];

/// Runs finds in every order, by the field and by the member, and compares them with Rust.
async fn check<V>(
    client: &Client,
    required: Required<'_>,
    draw: fn(&mut Rng) -> V,
) -> anyhow::Result<()>
where
    V: Serialize + DeserializeOwned + PartialOrd + Clone + Debug + Send + Sync + 'static,
{
    let seed = fastrand::u64(..);
    let (mut random, bucket) = (Rng::with_seed(seed), format!("seed-{seed}"));
    client.create_bucket(&bucket).kind(Kind::Map).await?;
    let rows = client.documents::<Row<V>>(&bucket);
    let values = Vec::from_iter((0..12).map(|_| draw(&mut random)));
    try_join_all(values.iter().enumerate().map(|(key, value)| {
        let parts = Some(Whole([("value".to_owned(), value.clone())].into()));
        let value = Some(value.clone());
        rows.create(key.to_string(), Row { value, parts })
            .into_future()
    }))
    .await?;
    for &order in ValueOrder::ALL {
        // Indexes of text and numbers are plain ones, as 0.5.0 has built them.
        let plain = IndexDefinition::new(None, "value".parse()?, IndexedValue::Whole(order));
        client.define_index(&bucket, plain).await?;
        client
            .create_index(&bucket, "parts")
            .member("value", order)
            .await?;
        for (step, name) in ["value", "parts"].into_iter().cycle().take(24).enumerate() {
            let equal = values[random.usize(..values.len())].clone();
            let [from, to] = [(); 2].map(|()| match random.u8(..3) {
                0 => Bound::Included(draw(&mut random)),
                1 => Bound::Excluded(draw(&mut random)),
                _ => Bound::Unbounded,
            });
            let is_range = step >= 8;
            let (find, range) = match is_range {
                true => (
                    rows.find(name).range((from.clone(), to.clone())),
                    (from, to),
                ),
                false => (
                    rows.find(name).eq(&equal),
                    (Bound::Included(equal.clone()), Bound::Included(equal)),
                ),
            };
            let case = format!("seed {seed}: {range:?} by {name} in {order}, among {values:?}");
            let expected = (0..values.len()).filter(|&key| range.contains(&values[key]));
            // Within a register, only the orders of numbers and times are promised for ranges.
            let is_required = required[usize::from(is_range)].contains(&order)
                && !(is_range && order == Text && name == "parts");
            match keys(find).await {
                Ok(found) => ensure!(found == expected.collect(), "{case}: {found:?}"),
                Err(error) if error.kind() == ErrorKind::BadRequest && !is_required => {
                    ensure!(error.to_string().contains(name), "{case}: {error}");
                }
                Err(error) => bail!("{case}: {error}"),
            }
        }
        client.drop_index(&bucket, "value").await?;
        client.drop_index(&bucket, "parts").await?;
    }
    Ok(())
}

async fn keys<T: 'static>(find: Find<Document<T>>) -> Result<BTreeSet<usize>, starling::Error> {
    let hits = find.timeout(Duration::from_secs(60)).collect().await?;
    Ok(hits
        .iter()
        .filter_map(|hit| hit.key.partition_text()?.parse().ok())
        .collect())
}

/// Draws from few instants around two midnights, so that values are often equal or close.
fn instant(random: &mut Rng) -> DateTime<Utc> {
    let nanoseconds = [0, 1, 250_000_000, -1][random.usize(..4)];
    DateTime::UNIX_EPOCH
        + TimeDelta::days(random.i64(20_000..20_002))
        + TimeDelta::nanoseconds(nanoseconds)
}

fn with_offset(random: &mut Rng) -> DateTime<FixedOffset> {
    let offset = FixedOffset::east_opt(random.i32(-1..2) * 19_800).expect("less than a day");
    instant(random).with_timezone(&offset)
}

fn date(random: &mut Rng) -> NaiveDate {
    instant(random).date_naive()
}

/// Draws amounts with trailing zeros, and with differences that an `f64` loses.
fn money(random: &mut Rng) -> Decimal {
    let amount = Decimal::new([-950, 900, 1_000][random.usize(..3)], 2);
    match random.u8(..3) {
        0 => amount.normalize(),
        1 => amount + Decimal::new(random.i64(-1..2), 22),
        _ => amount,
    }
}

fn status(random: &mut Rng) -> Status {
    [Status::Open, Status::Closed, Status::Waiting(9)][random.usize(..3)].clone()
}

async fn one_node() -> anyhow::Result<(Cluster, Client)> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    Ok((cluster, client))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finds_of_times_are_exact_or_refused() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let sortable = [&[Text, Times][..]; 2];
    tokio::try_join!(
        check(&client, UNIQUE_TIMES, |random| Newtype(instant(random))),
        check(&client, TIMES, |random| Whole(with_offset(random))),
        check(&client, sortable, |random| instant(random).naive_utc()),
        check(&client, UNIQUE_TIMES, |random| {
            [date(random), date(random), NaiveDate::MIN, NaiveDate::MAX][random.usize(..4)]
        }),
        check(&client, UNIQUE_TIMES, |random| SystemTime::from(instant(
            random
        ))),
        check(&client, TIMES, |random| {
            let offset = time::UtcOffset::from_whole_seconds(random.i32(-1..2) * 19_800);
            let instant = time::OffsetDateTime::from(SystemTime::from(instant(random)));
            instant.to_offset(offset.expect("less than a day"))
        }),
    )?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finds_of_money_and_other_types_are_exact_or_refused() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    tokio::try_join!(
        check(&client, [&[Decimals]; 2], |random| Whole(money(random))),
        check(&client, [&[]; 2], |random| Price::Fixed(money(random))),
        check(&client, [&[Text, Numbers], &[Numbers]], |random| f64::from(
            random.i8(-4..30)
        ) / 2.0),
        check(&client, [&[Text]; 2], |random| Uuid::from_u128(
            random.u128(8..18) << 124
        )),
        check(&client, EQUALITY, |random| IpAddr::from(Ipv4Addr::new(
            10,
            0,
            0,
            random.u8(8..12)
        ))),
        check(&client, EQUALITY, |random| Whole(status(random))),
    )?;
    cluster.finish()
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Profile {
    best: Max,
    tags: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    aliases: Vec<String>,
    first_name: String,
    score: f64,
    hosts: Set<Ipv4Addr>,
    #[serde(with = "chrono::serde::ts_seconds")]
    seen: DateTime<Utc>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fields_are_judged_by_their_types() -> anyhow::Result<()> {
    let (cluster, _) = one_node().await?;
    let notices = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&notices);
    let builder = Client::builder_of_url(&cluster.url())?;
    let client = builder
        .on_notice(move |notice| noted.lock().unwrap().push(notice.to_string()))
        .connect()
        .await?;
    client.create_bucket("profiles").kind(Kind::Map).await?;
    let profiles = client.documents::<Profile>("profiles");
    profiles.edit("1", |profile| profile.score = 5.0).await?;
    for field in [
        "best",
        "tags",
        "aliases",
        "first_name",
        "score",
        "hosts",
        "seen",
        "other",
    ] {
        client.create_index("profiles", field).await?;
    }
    ensure!(keys(profiles.find("score").eq(5)).await? == [1].into());
    for (find, cause) in [
        (profiles.find("best").eq(1), "`best` is a max"),
        (profiles.find("tags").eq("new"), "use a `Set`"),
        (profiles.find("aliases").eq("ada"), "use a `Set`"),
        (profiles.find("first_name").eq("Ada"), "`firstName`"),
        (
            profiles.find("hosts").range("10.0.0.2".."10.0.0.11"),
            "no stored order",
        ),
        (
            profiles.find("seen").eq(DateTime::UNIX_EPOCH),
            "stored as a number",
        ),
    ] {
        let error = keys(find).await.unwrap_err();
        ensure!(error.to_string().contains(cause), "{error}");
    }
    for _ in 0..2 {
        ensure!(keys(profiles.find("other").eq(1)).await?.is_empty());
    }
    let notices = notices.lock().unwrap().clone();
    ensure!(
        notices.len() == 1 && notices[0].contains("`other`"),
        "{notices:?}"
    );
    cluster.finish()
}
