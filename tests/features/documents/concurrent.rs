//! An old and a new version of a struct edit one document from stale reads. The model of the manual
//! judges the result by what each caller meant to change.

use std::collections::BTreeMap;

use anyhow::{anyhow, ensure};
use fastrand::Rng;
use serde::{Deserialize, Serialize};

use simulator::concurrent::{Call, History, View};
use starling::field::{Counter, Max, Set};
use starling::wire::{Edit, Mutation};
use starling::{Bucket, ErrorKind, Kind, Save};
use starling_tests::cluster::{Cluster, Options};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Old {
    name: String,
    cart: BTreeMap<String, Counter>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct New {
    name: String,
    cart: BTreeMap<String, Counter>,
    tags: Set<u8>,
    best: Max,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_edits_by_two_versions_merge_as_the_manual_says() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("customers").kind(Kind::Map).await?;
    let bucket = client.bucket("customers");
    for seed in 0..20 {
        let (random, key) = (&mut Rng::with_seed(seed), &*seed.to_string());
        let mut history = History::default();
        bucket.documents::<Old>().edit(key, |_| ()).await?;
        let default = edit(
            &["name"],
            Kind::Register,
            Mutation::PutDefault(Vec::new().into()),
        );
        history.calls.push(Call::at(0, vec![default], None));
        // A register that nobody assigns shows every save that the document is still the same.
        let id = edit(
            &["id"],
            Kind::Register,
            Mutation::Put(key.as_bytes().to_vec().into()),
        );
        history.calls.push(Call::at(0, vec![id], None));
        bucket.map(key).register("id").set(key).w(3).await?;
        let mut unsaved = Vec::new();
        for time in 1..50 {
            if unsaved.is_empty() || random.bool() {
                unsaved.push((draw(&bucket, key, random).await?, View::at(time)));
                continue;
            }
            let ((save, meant), view) = unsaved.swap_remove(random.usize(..unsaved.len()));
            match save.w(3).await {
                Ok(_) => history.calls.push(Call::at(time, vec![meant], Some(view))),
                Err(error) => ensure!(
                    error.kind() == ErrorKind::NotCurrent
                        && matches!(meant.mutation, Mutation::Delete | Mutation::Increment(_)),
                    "{error}"
                ),
            }
            history
                .check(Kind::Map, bucket.state(key, Kind::Map).await?.value())
                .map_err(|what| anyhow!("seed {seed}: {what}"))?;
        }
    }
    Ok(())
}

async fn draw(bucket: &Bucket, key: &str, random: &mut Rng) -> anyhow::Result<(Save, Edit)> {
    if random.bool() {
        let mut document = bucket.documents::<Old>().get_or_default(key).await?;
        let Old { name, cart } = &mut *document;
        let meant = change_shared(name, cart, random);
        return Ok((document.save(), meant));
    }
    let mut document = bucket.documents::<New>().get_or_default(key).await?;
    let New {
        name,
        cart,
        tags,
        best,
    } = &mut *document;
    let tag = random.u8(..2);
    let element = vec![tag.to_string().into_bytes().into()];
    let meant = match random.u8(..4) {
        0 | 1 if tags.remove(&tag) => edit(&["tags"], Kind::Set, Mutation::Remove(element)),
        0 | 1 => {
            tags.insert(tag);
            edit(&["tags"], Kind::Set, Mutation::Add(element))
        }
        2 => {
            let score = best.get().unwrap_or(-2) + random.i64(1..3);
            best.offer(score);
            edit(&["best"], Kind::Max, Mutation::Offer(score))
        }
        _ => change_shared(name, cart, random),
    };
    Ok((document.save(), meant))
}

fn change_shared(
    name: &mut String,
    cart: &mut BTreeMap<String, Counter>,
    random: &mut Rng,
) -> Edit {
    let item = ["milk", "tea"][random.usize(..2)];
    match random.u8(..3) {
        0 => {
            name.push(random.alphabetic());
            edit(
                &["name"],
                Kind::Register,
                Mutation::Put(name.clone().into_bytes().into()),
            )
        }
        1 if cart.remove(item).is_some() => edit(&["cart", item], Kind::Map, Mutation::Delete),
        _ => {
            let amount = [-1, 1, 2][random.usize(..3)];
            *cart.entry(item.into()).or_default() += amount;
            edit(&["cart", item], Kind::Counter, Mutation::Increment(amount))
        }
    }
}

fn edit(path: &[&str], kind: Kind, mutation: Mutation) -> Edit {
    Edit {
        path: path
            .iter()
            .map(|name| name.as_bytes().to_vec().into())
            .collect(),
        kind,
        mutation,
    }
}
