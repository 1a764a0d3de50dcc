//! Records that are imported as documents, and read as a struct.

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{cluster, expect, file};
use starling::field::{Counter, Set, Whole};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Customer {
    age: Option<u32>,
    note: Option<String>,
    address: Address,
    visits: Counter,
    tags: Set<String>,
    billing: Whole<Address>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Address {
    zip: String,
    parcels: Counter,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_struct_reads_imported_records_and_a_repeat_duplicates_nothing() -> anyhow::Result<()> {
    let cluster = cluster(3).await?;
    let client = cluster.client().await?;
    for (format, content) in [("json", JSON), ("csv", SPREADSHEET)] {
        file(&cluster, &format!("a.{format}"), content)?;
        let line = format!(
            "import a.{format} --bucket {format} --kind map --key-field id --counter-field visits \
             --counter-field address.parcels --set-field tags --whole-field billing \
             --accept repeated-keys"
        );
        let typo = cluster.run_line(&line.replace("visits", "vists")).await?;
        ensure!(
            typo.code == 1 && typo.err.contains("field vists"),
            "{typo:?}"
        );

        let address = |zip: &str, parcels| Address {
            zip: zip.to_owned(),
            parcels: Counter(parcels),
        };
        let mut expected = Customer {
            age: Some(36),
            note: None,
            address: address("01067", 2),
            visits: Counter(7),
            tags: ["new", "vip"].map(str::to_owned).into_iter().collect(),
            billing: Whole(address("02134", 0)),
        };
        let customers = client.documents::<Customer>(format);
        for round in 0..3 {
            expect(&cluster, &line).await?;
            client.refresh().await?;
            let mut ada = customers.get("ada").await?.context("ada is missing")?;
            ensure!(*ada == expected, "{format}, round {round}: {:?}", *ada);
            // The next import resets the file's registers and counters, and keeps everything else.
            ada.age = Some(37);
            ada.visits += round;
            for customer in [&mut *ada, &mut expected] {
                customer.note = Some("kept".to_owned());
                customer.tags.insert("kept".to_owned());
            }
            ada.save().await?;
        }
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_import_sets_each_counter_once() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    // The invalid record keeps the progress file in place.
    let path = file(&cluster, "a.csv", "id,visits\nada,7\nbob,x\n")?;
    let path = path.with_extension("csv.starling-progress");
    let line = "import a.csv --bucket b --kind map --key-field id --counter-field visits";
    cluster.run_line(line).await?;
    // As if the process had been killed right after the write, long ago.
    let mut progress: Value = serde_json::from_slice(&std::fs::read(&path)?)?;
    for (name, value) in [("through", 0), ("begun", 2), ("since_ms", 1)] {
        *progress.get_mut(name).context(name)? = json!(value);
    }
    std::fs::write(&path, progress.to_string())?;
    let output = cluster.run_line(line).await?;
    ensure!(
        output.out.contains("1 of them already present"),
        "{output:?}"
    );
    let customers = cluster.client().await?.documents::<Customer>("b");
    ensure!(customers.get_or_default("ada").await?.visits == 7);
    cluster.finish()
}

const JSON: &str = r#"[
  {"id": "ada", "age": 35, "visits": 3},
  {"id": "ada", "age": 36, "note": null, "address": {"zip": "01067", "parcels": 2},
   "visits": 7, "tags": ["vip", "new"], "billing": {"zip": "02134"}}
]"#;
const SPREADSHEET: &str = "\u{feff}Our customers;;\r\n\r\n\
    ID;age;note;address.zip;address.parcels;Visits;tags;billing;\r\n\
    ada;36;;01067;2;7;vip, new;\"{\"\"zip\"\": \"\"02134\"\"}\";\r\n\
    bob;;;;;;;;\r\n";
