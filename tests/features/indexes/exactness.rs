//! A typed find returns the documents that the same comparison selects in Rust, in their order, or
//! is refused. Finds by ordinary types are not refused.

use std::cmp::Reverse;
use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::time::{Duration, SystemTime};

use anyhow::{bail, ensure};
use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Utc};
use fastrand::Rng;
use futures_util::future::{join_all, try_join_all};
use rust_decimal::Decimal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use uuid::Uuid;

use super::odd_types::{
    Newtype, Price, Priority, Status, Time, Timestamp, Transparent, Zoned, cents, read_parsed,
    write_nanoseconds,
};
use starling::ValueOrder::{Decimals, Numbers, Text, Times};
use starling::field::Whole;
use starling::{Client, ErrorKind, IndexDefinition, IndexedValue, Kind, ValueOrder};
use starling_tests::cluster::{Cluster, Options};

/// The same struct as a map, and within a register.
#[derive(Serialize, Deserialize)]
struct Row<S> {
    map: Option<S>,
    register: Option<Whole<Register<S>>>,
}

/// Has no default, so a find has to make up the other members.
#[derive(Serialize, Deserialize)]
struct Register<S> {
    status: Status,
    inner: S,
    opened: SystemTime,
}

/// The orders in which a type must not be refused.
#[derive(Clone, Copy)]
struct Promise {
    equality: &'static [ValueOrder],
    ranges: &'static [ValueOrder],
    /// The orders to try. A `String` in any other order than text stands for a number or a time.
    tried: &'static [ValueOrder],
}

const fn promise(equality: &'static [ValueOrder], ranges: &'static [ValueOrder]) -> Promise {
    Promise {
        equality,
        ranges,
        tried: ValueOrder::ALL,
    }
}

const STRING: Promise = Promise {
    tried: &[Text],
    ..SORTED
};
const SORTED: Promise = promise(&[Text], &[Text]);
const NUMBER: Promise = promise(&[Text, Numbers, Decimals], &[Numbers, Decimals]);
const FLOAT: Promise = promise(NUMBER.ranges, NUMBER.ranges);
const DATE: Promise = promise(&[Text, Times], &[Text, Times]);
const UNIQUE_TIME: Promise = promise(&[Text, Times], &[Times]);
const TIME: Promise = promise(&[Times], &[Times]);
const EQUALITY: Promise = promise(&[Text], &[]);
const NOTHING: Promise = promise(&[], &[]);

/// Checks a struct for each type, whose only field has the type and the attributes.
macro_rules! check {
    (
        $client:expr, $random:ident;
        $($(#[$serde:meta])* $type:ty, $promise:expr, $draw:expr;)*
    ) => {$({
        #[derive(Serialize, Deserialize)]
        struct Struct {
            $(#[$serde])*
            value: $type,
        }
        let draw = |$random: &mut Rng| -> $type { $draw };
        Box::pin(check($client, $random, $promise, draw, |value| Struct { value })).await?;
    })*};
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_find_equals_the_same_filter_in_rust_or_is_refused() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    client.create_bucket("rows").kind(Kind::Map).await?;
    for &order in ValueOrder::ALL {
        let name = Some(format!("map-{order}").parse()?);
        let whole = IndexDefinition::new(name, "map.value".parse()?, IndexedValue::Whole(order));
        client.define_index("rows", whole).await?;
        let compound = client.create_index("rows", "register");
        compound
            .named(&format!("register-{order}"))
            .member("inner.value", order)
            .await?;
    }
    let random = &mut Rng::with_seed(1);
    check_ordinary_types(&client, random).await?;
    check_odd_types(&client, random).await?;
    cluster.finish()
}

async fn check_ordinary_types(client: &Client, random: &mut Rng) -> anyhow::Result<()> {
    check! { client, random;
        String, STRING, text(random);
        Transparent<String>, STRING, Transparent(text(random));
        bool, SORTED, random.bool();
        Uuid, SORTED, id(random);
        i128, NUMBER, random.i128(-2..12) + random.i128(0..2) * 100_000_000_000_000_000_000;
        Transparent<u8>, NUMBER, Transparent(random.u8(5..15));
        f32, FLOAT, f32::from(random.i8(-2..12)) / [10.0, -10.0][random.usize(..2)];
        Whole<Decimal>, promise(&[Decimals], &[Decimals]), Whole(money(random));
        NaiveDate, DATE, instant(random).date_naive();
        NaiveDateTime, DATE, instant(random).naive_utc();
        NaiveTime, SORTED, instant(random).time();
        Newtype<DateTime<Utc>>, UNIQUE_TIME, Newtype(instant(random));
        Whole<DateTime<FixedOffset>>, TIME, Whole(with_offset(random));
        SystemTime, UNIQUE_TIME, instant(random).into();
        OffsetDateTime, TIME, of_time(random);
        time::Date, UNIQUE_TIME, of_time(random).date();
        time::UtcDateTime, UNIQUE_TIME, of_time(random).to_utc();
        time::PrimitiveDateTime, UNIQUE_TIME, of_time(random).date().midnight();
        #[serde(with = "time::serde::rfc3339::option")]
        Option<OffsetDateTime>, promise(&[Times], &[]), Some(of_time(random));
        #[serde(serialize_with = "write_nanoseconds", deserialize_with = "read_parsed")]
        DateTime<Utc>, UNIQUE_TIME, instant(random);
        IpAddr, EQUALITY, Ipv4Addr::new(10, 0, 0, random.u8(8..12)).into();
        Status, EQUALITY, status(random);
        Whole<Status>, EQUALITY, Whole(status(random));
    }
    Ok(())
}

async fn check_odd_types(client: &Client, random: &mut Rng) -> anyhow::Result<()> {
    check! { client, random;
        #[serde(with = "uuid::serde::simple")]
        Uuid, SORTED, id(random);
        #[serde(serialize_with = "write_nanoseconds")]
        DateTime<Utc>, UNIQUE_TIME, instant(random);
        #[serde(with = "chrono::serde::ts_seconds")]
        DateTime<Utc>, NOTHING, DateTime::UNIX_EPOCH + TimeDelta::seconds(random.i64(8..12));
        #[serde(with = "cents")]
        f64, NOTHING, random.u8(..4).into();
        Whole<String>, Promise { tried: &[Text], ..EQUALITY }, Whole(text(random));
        NaiveDate, UNIQUE_TIME, [instant(random).date_naive(), NaiveDate::MAX][random.usize(..2)];
        time::Time, EQUALITY, time::Time::MIDNIGHT + time::Duration::hours(random.i64(8..12));
        time::Duration, EQUALITY, time::Duration::new(random.i64(8..12), random.i32(0..3));
        Time, EQUALITY, Time(random.u8(9..11), [1, 9, 10][random.usize(..3)]);
        Zoned, NOTHING, Zoned(with_offset(random));
        Transparent<DateTime<FixedOffset>>, TIME, Transparent(with_offset(random));
        Whole<Timestamp>, EQUALITY, Whole(Timestamp { seconds: random.i64(8..12), nanos: 1 });
        Priority, promise(&[Text, Numbers], &[]), random.u8(1..3).into();
        Reverse<u8>, EQUALITY, Reverse(random.u8(..4));
        Price, NOTHING, Price::Fixed(money(random));
    }
    Ok(())
}

/// Stores random values, and runs random finds in every index.
async fn check<V, S>(
    client: &Client,
    random: &mut Rng,
    promise: Promise,
    draw: fn(&mut Rng) -> V,
    wrap: fn(V) -> S,
) -> anyhow::Result<()>
where
    V: Serialize + PartialOrd + Clone + Debug,
    S: Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let rows = client.documents::<Row<S>>("rows");
    let values = Vec::from_iter((0..8).map(|_| draw(random)));
    try_join_all(values.iter().enumerate().map(|(key, value)| {
        let (inner, opened) = (wrap(value.clone()), SystemTime::UNIX_EPOCH);
        let register = Some(Whole(Register {
            status: Status::Open,
            inner,
            opened,
        }));
        let map = Some(wrap(value.clone()));
        rows.replace(key.to_string(), Row { map, register })
            .into_future()
    }))
    .await?;
    let (mut finds, mut cases) = (Vec::new(), Vec::new());
    for (&order, place) in (promise.tried.iter()).flat_map(|it| [(it, "map"), (it, "register")]) {
        for step in 0..6 {
            let find = rows.find(&format!("{place}-{order}"));
            let equal = values[random.usize(..values.len())].clone();
            let [from, to] = [(); 2].map(|()| match random.u8(..3) {
                0 => Included(draw(random)),
                1 => Excluded(draw(random)),
                _ => Unbounded,
            });
            let (find, range, promised) = match step {
                0 | 1 => (
                    find.eq(&equal),
                    (Included(equal.clone()), Included(equal)),
                    promise.equality,
                ),
                2 => (find, (Unbounded, Unbounded), promise.ranges),
                _ => (
                    find.range((from.clone(), to.clone())),
                    (from, to),
                    promise.ranges,
                ),
            };
            let is_descending = step == 2 || random.bool();
            let find = if is_descending {
                find.descending()
            } else {
                find
            };
            finds.push(find.timeout(Duration::from_secs(60)).collect());
            cases.push((
                place,
                order,
                range,
                is_descending,
                promised.contains(&order),
            ));
        }
    }
    for (result, case) in join_all(finds).await.into_iter().zip(cases) {
        let (_, order, range, is_descending, is_promised) = &case;
        let case = format!("{}: {case:?} among {values:?}", std::any::type_name::<V>());
        let hits = match result {
            Ok(hits) => hits,
            Err(error) if error.kind() == ErrorKind::BadRequest && !is_promised => continue,
            Err(error) => bail!("{case}: {error}"),
        };
        let key = |key: &starling::Key| key.partition_text()?.parse::<usize>().ok();
        let mut keys = Vec::from_iter(hits.iter().filter_map(|hit| key(&hit.key)));
        if *is_descending {
            keys.reverse();
        }
        // Numbers with the same nearest `f64` come in any order.
        let term = |value| Decimals.term(&serde_json::to_vec(value).ok()?);
        let is_tied = |one, next| *order != Text && term(one).is_some() && term(one) == term(next);
        let found = keys.iter().map(|&key| &values[key]);
        ensure!(
            found.is_sorted_by(|one, next| one <= next || is_tied(*one, *next)),
            "{case}: {keys:?}"
        );
        keys.sort_unstable();
        let expected = (0..values.len()).filter(|&key| range.contains(&values[key]));
        ensure!(keys == Vec::from_iter(expected), "{case}: {keys:?}");
    }
    Ok(())
}

fn text(random: &mut Rng) -> String {
    let texts = [
        "",
        "9",
        "100",
        "a",
        "a b",
        "\"a\"",
        "2027-01-04T09:30:00+01:00",
    ];
    texts[random.usize(..texts.len())].to_owned()
}

fn id(random: &mut Rng) -> Uuid {
    Uuid::from_u128(random.u128(8..16) << 124)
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

fn of_time(random: &mut Rng) -> OffsetDateTime {
    let offset = time::UtcOffset::from_whole_seconds(random.i32(-1..2) * 19_800);
    OffsetDateTime::from(SystemTime::from(instant(random))).to_offset(offset.expect("within a day"))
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
