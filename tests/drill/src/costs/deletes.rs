//! The deletion of a range against single deletes. Each case first writes the keys that it deletes.

use anyhow::ensure;

use super::data::{KEYS, Order, fill, key, text};
use super::meter::{Case, Meter};
use starling::{Bucket, Client, Key};

pub async fn measure(meter: &mut Meter, client: &Client) -> anyhow::Result<()> {
    let values = client.bucket("new-values");
    let write = async || fill(KEYS, |at| values.put(key_at(at), text(100))).await;
    let names = ["a value of a deleted range", "delete"];
    compare(meter, &values, names, write).await?;

    let orders = client.documents::<Order>("new-orders");
    let write = async || fill(KEYS, |at| orders.create(key_at(at), Order::new(at))).await;
    let names = ["a document of a deleted range", "delete of a document"];
    compare(meter, orders.raw(), names, write).await
}

async fn compare(
    meter: &mut Meter,
    bucket: &Bucket,
    [name, floor]: [&'static str; 2],
    write: impl AsyncFn() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    write().await?;
    let singly = fill(KEYS, |at| bucket.delete(key_at(at)));
    let case = Case::floor(floor).each_of(KEYS);
    meter.measure_once(case, singly).await?;

    write().await?;
    let by_range = async {
        let report = bucket.delete_within(PARTITION_KEY).await?;
        ensure!(report.deleted == KEYS as u64, "{report:?}");
        Ok(())
    };
    let case = Case::new(name, floor).each_of(KEYS);
    meter.measure_once(case, by_range).await
}

fn key_at(number: usize) -> Key {
    Key::new(PARTITION_KEY, key(number))
}

const PARTITION_KEY: &str = "deleted";
