//! Finds, scans and listings with filters return the documents that the same tests select in Rust,
//! among documents with missing fields, skipped defaults and aliases, and beside a writer.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, ensure};
use fastrand::Rng;
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use starling::field::{Counter, Flag, Set};
use starling::{Bucket, Documents, ErrorKind, Filter, Key, Kind, Pager, Source};
use starling_tests::cluster::{Cluster, Options};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Scooter {
    battery: u8,
    #[serde(default = "three", skip_serializing_if = "is_three")]
    gears: u8,
    #[serde(alias = "area")]
    district: String,
    rider: Option<String>,
    state: State,
    tags: Set<String>,
    rides: Counter,
    is_locked: Flag,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Serialize, Deserialize)]
enum State {
    #[default]
    Parked,
    #[serde(alias = "Cancelled")]
    Canceled,
}

const fn three() -> u8 {
    3
}

fn is_three(gears: &u8) -> bool {
    *gears == three()
}

/// A condition on one field. The first five have indexes.
#[derive(Debug, Clone)]
enum Test {
    Battery(Range<u8>),
    Gears(u8),
    District(&'static str),
    Rider(Option<&'static str>),
    State(State),
    Tag(&'static str),
    Rides(i64),
    IsLocked(bool),
}

/// Calls the method of a find or of a filter that expresses a test.
macro_rules! express {
    ($test:expr, $begin:expr) => {
        match $test.clone() {
            Test::Battery(range) => $begin("battery").range(range),
            Test::Gears(gears) => $begin("gears").eq(gears),
            Test::District(prefix) => $begin("district").prefix(prefix),
            Test::Rider(rider) => $begin("rider").eq(rider),
            Test::State(state) => $begin("state").eq(state),
            Test::Tag(tag) => $begin("tags").eq(tag),
            Test::Rides(least) => $begin("rides").range(least..),
            Test::IsLocked(is_locked) => $begin("is_locked").eq(is_locked),
        }
    };
}

impl Test {
    fn draw(random: &mut Rng, choices: u8) -> Self {
        match random.u8(..choices) {
            0 => Self::Battery(random.u8(..2) * 20..random.u8(21..100)),
            1 => Self::Gears(random.u8(2..5)),
            2 => Self::District(["", "m", "mi"][random.usize(..3)]),
            3 => Self::Rider(random.bool().then_some("ada")),
            4 => Self::State([State::Parked, State::Canceled][random.usize(..2)]),
            5 => Self::Tag("new"),
            6 => Self::Rides(random.i64(0..12)),
            _ => Self::IsLocked(random.bool()),
        }
    }

    fn passes(&self, scooter: &Scooter) -> bool {
        match self {
            Self::Battery(range) => range.contains(&scooter.battery),
            Self::Gears(gears) => scooter.gears == *gears,
            Self::District(prefix) => scooter.district.starts_with(prefix),
            Self::Rider(rider) => scooter.rider.as_deref() == *rider,
            Self::State(state) => scooter.state == *state,
            Self::Tag(tag) => scooter.tags.contains(*tag),
            Self::Rides(least) => scooter.rides >= *least,
            Self::IsLocked(is_locked) => scooter.is_locked.0 == *is_locked,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finds_and_filters_equal_the_same_tests_in_rust() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("scooters").kind(Kind::Map).await?;
    let scooters = client.documents::<Scooter>("scooters");
    let store = |number| store(scooters.raw(), number);
    try_join_all((0..SCOOTERS / 2).map(store)).await?;
    client.create_index("scooters", "battery").numbers().await?;
    for field in ["gears", "district", "rider", "state"] {
        client.create_index("scooters", field).await?;
    }
    try_join_all((SCOOTERS / 2..SCOOTERS).map(store)).await?;

    let random = &mut Rng::with_seed(1);
    for _ in 0..30 {
        check_one_search(&scooters, random).await?;
    }
    check_refusals(&scooters).await?;
    check_beside_writer(&scooters).await?;
    cluster.finish()
}

/// Stores some of the fields, under their present or their former names.
async fn store(bucket: &Bucket, number: u64) -> anyhow::Result<()> {
    let random = &mut Rng::with_seed(number);
    let scooter = bucket.map(key(number));
    scooter.register("unknown").set("x").await?;
    let district = ["district", "area"][random.usize(..2)];
    for (field, values) in [
        ("battery", ["9", "30", "80"]),
        ("gears", ["2", "3", "4"]),
        (district, ["mitte", "moabit", "wedding"]),
        ("rider", ["ada", "ada", "bob"]),
        ("state", ["Parked", "Canceled", "Cancelled"]),
    ] {
        if let Some(value) = values.get(random.usize(..5)) {
            scooter.register(field).set(*value).await?;
        }
    }
    if random.bool() {
        scooter.set("tags").add("new").await?;
        scooter.counter("rides").add(random.i64(1..20)).await?;
    }
    if random.bool() {
        scooter.flag("is_locked").enable().await?;
    }
    Ok(())
}

async fn check_one_search(scooters: &Documents<Scooter>, random: &mut Rng) -> anyhow::Result<()> {
    let all = scooters.scan("fleet").collect().await?;
    let tests = [5, 8, 8].map(|choices| Test::draw(random, choices));
    let tests = &tests[..random.usize(1..=3)];
    let passing = (all.iter()).filter(|it| tests.iter().all(|test| test.passes(&it.read)));
    let expected = Vec::from_iter(passing.map(|it| it.key.clone()));
    let size = random.u32(1..30);

    let is_descending = random.bool() && matches!(tests[0], Test::Battery(_));
    let find = || {
        let find = express!(tests[0], |field| scooters.find(field));
        let find = if is_descending {
            find.descending()
        } else {
            find
        };
        filtered(find, &tests[1..], |find, field| find.filter(field))
    };
    let scan = || {
        filtered(scooters.scan("fleet"), tests, |scan, field| {
            scan.filter(field)
        })
    };
    let list = || filtered(scooters.list(), tests, |list, field| list.filter(field));
    let case = || format!("{tests:?}");
    let count = find().count(1_000).await.with_context(case)?;
    ensure!(count as usize == expected.len(), "{count} of {tests:?}");
    for (name, found) in [
        ("find", in_pages(find, size, |hit| hit.key).await),
        ("scan", in_pages(scan, size, |entry| entry.key).await),
        ("list", in_pages(list, size, |entry| entry.key).await),
    ] {
        let mut found = found.with_context(case)?;
        found.sort();
        ensure!(found == expected, "{name} {tests:?}: {found:?}");
    }
    Ok(())
}

fn filtered<S: Source>(
    mut pager: Pager<S>,
    tests: &[Test],
    filter: impl Fn(Pager<S>, &str) -> Filter<S>,
) -> Pager<S> {
    for test in tests {
        pager = express!(test, |field| filter(pager, field));
    }
    pager
}

/// Reads `size` entries with each pager, and begins the next pager at its cursor.
async fn in_pages<S: Source>(
    begin: impl Fn() -> Pager<S>,
    size: u32,
    key: fn(S::Item) -> Key,
) -> anyhow::Result<Vec<Key>> {
    let (mut cursor, mut keys) = (Some(String::new()), Vec::new());
    while let Some(position) = cursor {
        let mut pager = begin().page_size(size).resume(&position);
        for _ in 0..size {
            keys.extend(pager.try_next().await?.map(key));
        }
        cursor = pager.cursor();
    }
    Ok(keys)
}

async fn check_refusals(scooters: &Documents<Scooter>) -> anyhow::Result<()> {
    let filter = |field| scooters.find("battery").filter(field);
    for (mut find, cause) in [
        (filter("misspelt").eq(1), "misspelt"),
        (filter("battery").eq(None::<u8>), "`None`"),
        (filter("rider").range(..Some("c")), "includes `None`"),
        (filter("battery").prefix("1"), "battery"),
        (filter("district").range(1..), "district"),
        (filter("is_locked").eq("yes"), "is_locked"),
        (filter("gears").range(9..), "`skip_serializing_if`"),
        (scooters.find("gears").range(9..), "gears"),
    ] {
        let error = find.try_next().await.err().context(cause)?;
        let is_refused = error.kind() == ErrorKind::BadRequest;
        ensure!(is_refused && error.to_string().contains(cause), "{error}");
    }
    Ok(())
}

/// Every battery changes all the time, and stays within the range.
async fn check_beside_writer(scooters: &Documents<Scooter>) -> anyhow::Result<()> {
    let charge = async |round: u64| {
        let charge = async |number| {
            let level = Rng::with_seed(round * SCOOTERS + number).u8(31..=100);
            let battery = scooters.raw().map(key(number)).register("battery");
            battery.set(level.to_string()).await
        };
        try_join_all((0..SCOOTERS).map(charge)).await
    };
    charge(0).await?;
    let writes = async {
        for round in 1..15 {
            charge(round).await?;
        }
        Ok(())
    };
    let finds = async {
        loop {
            let charged = scooters.find("battery").range(31..);
            let hits = charged.timeout(Duration::from_secs(60)).collect().await?;
            let keys = BTreeSet::from_iter(hits.iter().map(|hit| &hit.key));
            ensure!(
                [hits.len(), keys.len()] == [SCOOTERS as usize; 2],
                "{keys:?}"
            );
            ensure!(hits.is_sorted_by_key(|hit| hit.read.battery));
        }
    };
    tokio::select! { written = writes => written, failed = finds => failed }
}

fn key(number: u64) -> Key {
    Key::new("fleet", format!("{number:02}"))
}

const SCOOTERS: u64 = 60;
