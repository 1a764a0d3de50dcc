//! Callers that use their contexts late, through the real client, against the model of the manual.

use anyhow::{anyhow, ensure};
use fastrand::Rng;

use simulator::concurrent::{Call, History, Shape, View};
use starling::{Bucket, Context, ErrorKind, Kind, Outcome};
use starling_tests::cluster::{Cluster, Options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_histories_with_old_contexts_merge_as_the_manual_says() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let clients = [cluster.client().await?, cluster.client().await?];
    for (kind, name) in Kind::ALL {
        // A sale may wait for rights, and has no context.
        if kind == Kind::BoundedCounter {
            continue;
        }
        clients[0].create_bucket(name).kind(kind).await?;
        let buckets = clients.each_ref().map(|client| client.bucket(name));
        for seed in 0..if kind == Kind::Map { 40 } else { 4 } {
            run_history(&buckets, kind, seed).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_with_the_context_of_an_increment_takes_that_increment_or_fails()
-> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("carts").kind(Kind::Map).await?;
    for before in [0, 2] {
        let cart = client.bucket("carts").map(before.to_string());
        if before > 0 {
            cart.counter("milk").add(before).await?;
        }
        let added = cart.counter("milk").add(3).await?;
        // The context of a further write must still know of the increment.
        let noted = cart
            .register("note")
            .set("x")
            .context(added.context())
            .await?;
        let expected = match client
            .bucket("carts")
            .delete(before.to_string())
            .context(noted.context())
            .await
        {
            Err(error) if before > 0 && error.kind() == ErrorKind::NotCurrent => before + 3,
            result => result.map(|_| before)?,
        };
        ensure!(cart.counter("milk").read().await?.value() == expected);
    }
    Ok(())
}

async fn run_history(buckets: &[Bucket; 2], kind: Kind, seed: u64) -> anyhow::Result<()> {
    let random = &mut Rng::with_seed(seed);
    let mut field_kinds = Kind::ALL.map(|(kind, _)| kind).to_vec();
    field_kinds.retain(|kind| !matches!(kind, Kind::Map | Kind::BoundedCounter));
    let shape = Shape::of(kind, &field_kinds, random);
    let key = seed.to_string();
    let mut history = History::default();
    let mut contexts: Vec<(Context, View)> = Vec::new();
    for time in (1..24).step_by(2) {
        let bucket = &buckets[random.usize(..2)];
        let edits = shape.draw(random);
        let context = contexts.get(random.usize(..=contexts.len()));
        let mut write = bucket.change_all(&*key, edits.clone()).w(3);
        if let Some((context, _)) = context {
            write = write.context(context);
        }
        match write.await {
            Ok(_) => history
                .calls
                .push(Call::at(time, edits, context.map(|(_, view)| *view))),
            Err(error) => {
                let is_old = context.is_some_and(|(_, view)| view.none_after + 1 < time);
                ensure!(error.kind() == ErrorKind::NotCurrent && is_old, "{error}");
            }
        }
        let read = bucket.state(&*key, kind).await?;
        contexts.push((read.context().clone(), View::at(time + 1)));
        history
            .check(kind, &read.into_value())
            .map_err(|what| anyhow!("seed {seed}: {what}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_checkout_removes_no_item_that_it_has_not_seen() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("carts").kind(Kind::Map).await?;
    // A large cart is removed by one event, and a small one row by row.
    for others in [0, 900] {
        let cart = client.bucket("carts").map(others.to_string());
        // Writes that return their value stay with one owner, and so with one share.
        let add = |item: &str, amount| cart.counter(item).add(amount).return_value();
        cart.update(|items| {
            (0..=others).for_each(|item| {
                items.counter(item.to_string()).add(1);
            })
        })
        .await?;
        add("milk", 2).await?;
        let read = cart.read().await?;
        add("milk", 1).await?;
        let own = add("milk", 1).context(read.context()).await?;
        for context in [read.context(), own.context()] {
            let error = cart.clear().context(context).await.unwrap_err();
            ensure!(error.kind() == ErrorKind::NotCurrent, "{error}");
        }
        let retried = cart
            .clear()
            .context(read.context())
            .tried_before(std::time::Duration::from_secs(1));
        ensure!(retried.await.unwrap_err().outcome() == Outcome::NotApplied);

        let read = cart.read().await?;
        add("bread", 5).await?;
        cart.clear().context(read.context()).await?;
        let left = cart.read().await?.into_value();
        ensure!((left.len(), left.counter("bread")) == (1, 5), "{left:?}");
    }
    Ok(())
}
