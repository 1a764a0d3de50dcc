//! Documents as plain records, shared by two releases of a Rust service and by a Python script.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use anyhow::ensure;
use futures_util::future::try_join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::process::Command;

use super::{Api, TOKEN, start};
use starling::field::{Counter, DisableFlag, Flag, List, Max, Min, Set, Whole};
use starling::{IndexedValue, Notice, ValueOrder};
use starling_tests::cluster::until;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
enum State {
    #[default]
    Free,
    Rented {
        rider: String,
    },
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    district: String,
    charge: f64,
}

/// The first release.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Scooter {
    name: String,
    serial: u128,
    year: u16,
    is_locked: bool,
    state: State,
    photos: Vec<String>,
    rides: Counter,
    zones: Set<u8>,
    notes: List<String>,
    fastest: Max,
    slowest: Min,
    is_new: Flag,
    is_insured: DisableFlag,
    reported: Whole<Report>,
    home: Report,
    by_hour: BTreeMap<u8, Counter>,
}

/// A later release has renamed a counter, widened a number, and added a set.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct LaterScooter {
    #[serde(alias = "rides")]
    trips: Counter,
    year: u32,
    repairs: Set<String>,
}

const RECORD: &str = r#"{"name": "36", "serial": 340282366920938463463374607431768211455,
    "year": 2027, "is_locked": true, "state": {"Rented": {"rider": "Jörg"}}, "photos": ["a.png"],
    "rides": 5, "zones": [1, 2], "notes": ["b", "a"], "fastest": 20, "slowest": 3, "is_new": true,
    "is_insured": true, "reported": {"district": "Mitte", "charge": 0.5},
    "home": {"district": "Pankow", "charge": 1.0}, "by_hour": {"7": 2}}"#;

async fn python<T: DeserializeOwned>(api: &Api, arguments: &[&str]) -> anyhow::Result<T> {
    let mut script = Command::new("python3");
    script.args(["-c", include_str!("records.py"), &api.url, TOKEN]);
    let output = script.args(arguments).output().await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{errors}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn python_and_two_releases_of_a_struct_read_what_the_others_wrote() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let client = cluster.client().await?;
    let creation = client.create_bucket("scooters");
    creation.documents::<Scooter>().await?;
    let scooters = client.documents::<Scooter>("scooters");
    let mut expected: Scooter = serde_json::from_str(RECORD)?;
    scooters.create("rust", &expected).await?;
    python::<Value>(&api, &["PUT", "python", RECORD]).await?;
    assert_eq!(python::<Scooter>(&api, &["GET", "rust"]).await?, expected);
    assert_eq!(*scooters.get_or_default("python").await?, expected);

    let patch = r#"{"reported": {"district": "Wedding"}, "rides": 7, "notes": ["a", "c"],
        "is_new": false, "fastest": 10, "photos": null}"#;
    python::<Value>(&api, &["PATCH", "rust", patch]).await?;
    expected.reported.district = "Wedding".into();
    expected.notes = List(vec!["a".into(), "c".into()]);
    (expected.rides, expected.is_new) = (Counter(7), Flag(false));
    (expected.fastest, expected.photos) = (serde_json::from_str("10")?, Vec::new());
    assert_eq!(*scooters.get_or_default("rust").await?, expected);

    let creation = client.create_bucket("scooters");
    creation.documents::<LaterScooter>().await?;
    let creation = client.create_bucket("scooters");
    creation.documents::<Scooter>().await?;
    let later = client.documents::<LaterScooter>("scooters");
    later.update("rust", |scooter| scooter.trips += 1).await?;
    until("the gateway has the new shape", || async {
        let record = python::<Value>(&api, &["GET", "rust"]).await.ok()?;
        (record["trips"] == 8 && record["rides"].is_null()).then_some(())
    })
    .await?;
    let patch = r#"{"trips": 9, "year": 70000, "repairs": ["brake"]}"#;
    python::<Value>(&api, &["PATCH", "rust", patch]).await?;
    let expected: LaterScooter = serde_json::from_str(patch)?;
    assert_eq!(*later.get_or_default("rust").await?, expected);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_exact_conditional_and_count_once() -> anyhow::Result<()> {
    let (cluster, api) = start(3).await?;
    let other = Api::start(cluster.client().await?, gateway::Settings::default()).await?;
    let shape = json!({"shape": {"visits": "counter", "tags": ["list", "text"], "age": "integer"}});
    api.send("PUT users", &[], shape, 200).await?;
    let (put, patch) = ("PUT users/keys/ada/record", "PATCH users/keys/ada/record");
    let first = json!({"visits": 5, "age": 36});
    let (is_new, once) = ([("if-none-match", "*")], [("idempotency-key", "1")]);
    api.send(patch, &[], &first, 404).await?;
    api.send(put, &is_new, &first, 200).await?;
    api.send(put, &is_new, &first, 412).await?;
    let read = api.send("GET users/keys/ada/record", &[], "", 200).await?;

    let change = json!({"visits": 7, "tags": ["a"]});
    let gateways = [&api, &other].into_iter().cycle().take(8);
    try_join_all(gateways.map(|api| api.send(patch, &[], &change, 200))).await?;
    let changed = json!({"_key": "ada", "visits": 7, "tags": ["a"], "age": 36});
    assert_eq!(api.get("users/keys/ada/record").await?, changed);
    let outdated = [("if-match", read.header("etag"))];
    api.send(patch, &outdated, &first, 412).await?;

    let read = api.send("GET users/keys/ada/record", &[], "", 200).await?;
    let headers = [("if-match", read.header("etag")), once[0]];
    api.send(patch, &headers, &first, 200).await?;
    api.send(put, &[], &changed, 200).await?;
    let retry = other.send(patch, &headers, &first, 200).await?;
    assert_eq!(retry.json["repeated"], true);
    assert_eq!(api.get("users/keys/ada").await?["record"], changed);
    api.send(patch, &once, json!({"age": 37}), 200).await?;
    assert_eq!(api.get("users/keys/ada/record").await?["age"], 37);

    let increment =
        json!([{"op": "increment", "path": ["visits"], "kind": "counter", "number": 1}]);
    let batch = |last: Value| {
        let keys = [
            json!({"sort": "1", "record": first}),
            json!({"sort": "2", "changes": increment}),
        ];
        json!({"keys": [keys[0], keys[1], last]})
    };
    let post = "POST users/keys/ada/batch";
    let missing = batch(json!({"sort": "3", "patch": first}));
    api.send(post, &[], missing, 404).await?;
    let whole = batch(json!({"sort": "", "patch": {"tags": null}}));
    for is_repeated in [false, true] {
        let answer = api.send(post, &once, &whole, 200).await?;
        assert_eq!(answer.json["repeated"], is_repeated);
    }
    let page = api
        .get("users/keys/ada/scan?records=true&no_key=true")
        .await?;
    let records = json!([{"visits": 7, "age": 37}, first, {"visits": 1}]);
    assert_eq!(page["records"], records);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_rust_program_can_write_what_does_not_fit() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let client = cluster.client().await?;
    let creation = client.create_bucket("scooters");
    creation.documents::<Scooter>().await?;
    for (path, value, cause) in [
        (
            json!(["is_locked"]),
            "True",
            "`is_locked` needs true or false",
        ),
        (
            json!(["reported", "district"]),
            "x",
            "is a register, not a map",
        ),
    ] {
        let put = json!({"op": "put", "path": path, "kind": "register", "value": value});
        let changes = json!({"changes": [put]});
        let refusal = api.send("POST scooters/keys/s", &[], changes, 400).await?;
        assert!(refusal.json["detail"].to_string().contains(cause));
    }
    let put = "PUT scooters/keys/s/record";
    api.send(put, &[], json!({"year": -1}), 400).await?;
    let command = cluster.run_line("register set scooters s 7 --field rides");
    command.await?.expect(1, &["`rides` is a counter"])?;
    api.send("GET scooters/keys/s/record", &[], "", 404).await?;

    let raw = client.bucket("scooters").map("s");
    raw.register("is_locked").set("True").await?;
    raw.register("rides").set("7").await?;
    let shown = api.get("scooters/keys/s/record?no_key=true").await?;
    assert_eq!(shown, json!({"is_locked": "True", "rides": "7"}));
    let repair = json!({"is_locked": true, "rides": 7});
    api.send("PATCH scooters/keys/s/record", &[], repair, 200)
        .await?;
    let scooter = client
        .documents::<Scooter>("scooters")
        .get_or_default("s")
        .await?;
    assert_eq!((scooter.is_locked, scooter.rides), (true, Counter(7)));

    for _ in 0..2 {
        client.create_index("scooters", "year").await?;
    }
    let order = IndexedValue::Whole(ValueOrder::Numbers);
    assert_eq!(client.indexes("scooters").await?[0].value, order);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declaration_never_fails_for_its_shape() -> anyhow::Result<()> {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Rival {
        name: Counter,
    }

    let (mut cluster, _api) = start(3).await?;
    let notices = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&notices);
    let builder = cluster
        .client_builder()
        .timeout(std::time::Duration::from_secs(10));
    let builder = builder.on_notice(move |notice| seen.lock().unwrap().push(notice.clone()));
    let client = builder.connect().await?;
    let create = || client.create_bucket("scooters");
    tokio::try_join!(
        create().documents::<Scooter>(),
        create().documents::<Rival>()
    )?;
    create().documents::<Rival>().await?;
    let (bucket, fields) = ("scooters".to_owned(), vec!["name".to_owned()]);
    let conflict = Notice::ShapeConflict { bucket, fields };
    assert!(notices.lock().unwrap().contains(&conflict));
    let shown = cluster.run_line("bucket shape scooters").await?;
    shown.expect(0, &[r#""name":"untyped""#, r#""rides":"counter""#])?;

    for node in [1, 2] {
        cluster.node(node).stop().await?;
    }
    create().documents::<LaterScooter>().await?;
    let last = notices.lock().unwrap().pop();
    assert!(
        matches!(last, Some(Notice::ShapeSkipped { .. })),
        "{last:?}"
    );
    cluster.finish()
}
