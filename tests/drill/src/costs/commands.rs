//! The cases of the command `starling`. The cost of a bulk job includes the start of the command.

use super::client::{LISTED, SCANNED};
use super::data::{KEYS, any_key};
use super::meter::{Case, Meter};
use crate::cluster::Cluster;

const WATCHED: &str = "a value of `watch --once`";
const WATCHED_DOCUMENT: &str = "a document of `watch --once`";
const RESTORED: &str = "a value of `restore`";

pub async fn measure(meter: &mut Meter, cluster: &Cluster) -> anyhow::Result<()> {
    let run = async |line: String| cluster.run(&line).await;
    let case = Case::floor("`starling version`").few();
    meter.measure(case, |_| cluster.run("version")).await?;
    let case = Case::new("`starling get`", "`starling version`").few();
    let get = |_| run(format!("get values {}", any_key(KEYS)));
    meter.measure(case, get).await?;

    for (name, floor, line) in READS {
        let case = Case::new(name, floor).each_of(KEYS);
        meter.measure(case, |_| cluster.run(line)).await?;
    }

    let case = Case::floor(RESTORED).each_of(KEYS);
    let restore = "restore backups --bucket values --into";
    let restore = |number| run(format!("{restore} restored-{number}"));
    meter.measure(case, restore).await?;

    let case = Case::new("a value of `import`", RESTORED).each_of(KEYS);
    let import = "import values.jsonl --kind value --key-field k --value-field v --bucket";
    let import = |number| run(format!("{import} imported-{number}"));
    meter.measure(case, import).await
}

/// The name, the floor and the arguments of each command that reads a whole bucket.
const READS: [(&str, &str, &str); 7] = [
    ("a key of `keys`", LISTED, "keys values"),
    (WATCHED, SCANNED, "watch values --once --json"),
    ("a value of `export`", WATCHED, "export values"),
    (WATCHED_DOCUMENT, WATCHED, "watch orders --once --json"),
    ("a document of `export`", WATCHED_DOCUMENT, "export orders"),
    (
        "a document of `export` as CSV",
        WATCHED_DOCUMENT,
        "export orders --records --format csv",
    ),
    (
        "a document of `find --count`",
        WATCHED_DOCUMENT,
        "find orders city --count 100000",
    ),
];
