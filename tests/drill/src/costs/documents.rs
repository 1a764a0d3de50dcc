//! The cases of large documents. The floor of each is the same record as JSON in one value.

use std::collections::BTreeMap;

use anyhow::ensure;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::data::{fill, key, text};
use super::meter::{Case, Meter};
use starling::{Client, Key};

type Fields = BTreeMap<String, String>;

pub async fn measure(meter: &mut Meter, client: &Client) -> anyhow::Result<()> {
    measure_shape(meter, client, "10 fields", || fields(10, 100)).await?;
    // Two addresses, five lines and the order's own fields.
    let order = || BTreeMap::from_iter((0..8).map(|at| (at.to_string(), fields(5, 16))));
    measure_shape(meter, client, "40 nested fields", order).await?;
    measure_shape(meter, client, "100 fields", || fields(100, 50)).await
}

fn fields(count: usize, length: usize) -> Fields {
    Fields::from_iter((0..count).map(|at| (format!("field{at}"), text(length))))
}

async fn measure_shape<T: Serialize + DeserializeOwned + Send + Sync + 'static>(
    meter: &mut Meter,
    client: &Client,
    shape: &str,
    new: impl Fn() -> T,
) -> anyhow::Result<()> {
    let (documents, values) = (&client.documents::<T>("records"), &client.bucket("json"));
    let json = || serde_json::to_vec(&new()).unwrap_or_default();
    // The cases name their results for the whole run.
    let cases = |job: &str| {
        let floor: &str = format!("{job} of {shape} as JSON").leak();
        let name = format!("{job} of {shape}").leak();
        (Case::floor(floor), Case::new(name, floor))
    };
    let run = &text(8);
    let group = |at: usize| format!("{run}-{}", at % KEYS / NEIGHBOURS);
    let old = |at: usize| Key::new(group(at), key(at % KEYS));
    fill(KEYS, |at| values.put(old(at), json())).await?;
    fill(KEYS, |at| documents.create(old(at), new())).await?;

    let (floor, case) = cases("create");
    meter
        .measure(floor, |at| values.put(key(at), json()))
        .await?;
    meter
        .measure(case, |at| documents.create(key(at), new()))
        .await?;

    let (floor, case) = cases("get");
    meter.measure(floor, |at| values.get(old(at))).await?;
    meter.measure(case, |at| documents.get(old(at))).await?;

    let (floor, case) = cases("scan");
    let scan = |at| values.scan(group(at)).collect();
    meter.measure(floor.each_of(NEIGHBOURS), scan).await?;
    let scan = |at| async move {
        ensure!(documents.scan(group(at)).collect().await?.len() == NEIGHBOURS);
        Ok(())
    };
    meter.measure(case.each_of(NEIGHBOURS), scan).await?;

    let (floor, case) = cases("replace");
    meter
        .measure(floor, |at| values.update(old(at), |_| json()))
        .await?;
    meter
        .measure(case, |at| documents.replace(old(at), new()))
        .await
}

/// The records of each shape that are read and replaced.
const KEYS: usize = 400;
/// The records under one partition key.
const NEIGHBOURS: usize = 20;
