//! Map keys and set elements that another program has stored in another spelling.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use super::cluster_with_orders;
use starling::field::{Counter, List, Set};
use starling::{Documents, ErrorKind, MapState};

/// Like a UUID, it reads digits in any case, and writes them in lower case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Id(u32);

/// It keeps its spelling, but compares without regard to case.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Name(String);

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Order {
    #[serde(alias = "watchers")]
    readers: Set<Id>,
    names: Set<Name>,
    lines: BTreeMap<Id, Line>,
    views: Counter,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Line {
    note: Option<String>,
    quantity: Counter,
    events: List<u8>,
    parts: Set<Id>,
    votes: Vec<Counter>,
}

#[derive(Debug, Clone, Copy)]
enum Method {
    Save,
    Update,
    Form,
    Replace,
}

const AB: Id = Id(0xab);
const CD: Id = Id(0xcd);

impl TryFrom<String> for Id {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        u32::from_str_radix(&text, 16).map(Self)
    }
}

impl From<Id> for String {
    fn from(id: Id) -> Self {
        format!("{:x}", id.0)
    }
}

impl Ord for Name {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.to_lowercase().cmp(&other.0.to_lowercase())
    }
}

impl PartialOrd for Name {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Name {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Name {}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_and_elements_are_edited_under_their_stored_spellings() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let orders = client.documents::<Order>("orders");
    for spellings in [&["AB"][..], &["0ab", "AB"], &["AB", "ab"]] {
        for method in [Method::Save, Method::Update, Method::Form, Method::Replace] {
            let key = format!("{method:?} of {spellings:?}");
            store(&orders, &key, spellings).await?;
            edit_and_remove(&orders, &key, method, spellings)
                .await
                .context(key)?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_counts_once_although_the_spellings_have_changed() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let orders = client.documents::<Order>("orders");
    store(&orders, "17", &["AB"]).await?;
    let shown = orders.get("17").await?.context("no order")?;
    let submit = |form: &Order, id| {
        orders
            .save_changes("17", &shown, form, shown.context())
            .idempotency_key(id)
    };
    let mut form = shown.clone();
    form.readers.remove(&AB);
    form.views += 1;
    ensure!(!submit(&form, "a").await?.is_repeated());
    ensure!(submit(&form, "a").await?.is_repeated());
    ensure!(*orders.get_or_default("17").await? == form);

    let mut vote = shown.clone();
    line(&mut vote).votes.push(Counter(1));
    ensure!(submit(&vote, "a").await.unwrap_err().kind() == ErrorKind::BadOperation);
    submit(&vote, "b").await?;
    submit(&vote, "b").await?;
    ensure!(submit(&vote, "c").await.unwrap_err().kind() == ErrorKind::NotCurrent);

    // This form was first saved without another spelling.
    let mut addition = shown.clone();
    addition.lines.entry(CD).or_default().quantity += 1;
    submit(&addition, "d").await?;
    let lines = orders.raw().map("17").map("lines");
    lines.map("CD").counter("quantity").add(5).await?;
    lines.map("cD").counter("quantity").add(5).await?;
    lines.remove("cd").await?;
    ensure!(submit(&addition, "d").await?.is_repeated());
    ensure!(orders.get_or_default("17").await?.lines[&CD].quantity == 10);

    orders.delete("17").await?;
    ensure!(submit(&vote, "b").await?.is_repeated());
    ensure!(orders.get("17").await?.is_none());
    Ok(())
}

async fn store(orders: &Documents<Order>, key: &str, spellings: &[&str]) -> anyhow::Result<()> {
    let write = orders.raw().map(key).update(|order| {
        order.counter("views").add(1);
        order.set("readers").add("CD");
        order.set("names").add("Ada").add("Bob").add("Cy");
        for &spelling in spellings {
            order.set("readers").add(spelling);
            order.set("watchers").add(spelling);
            order.set("names").add(spelling);
            let mut lines = order.map("lines");
            let mut line = lines.map(spelling);
            line.register("note").set(spelling);
            line.counter("quantity").add(2);
            line.set("parts").add(spelling).add("CD");
        }
    });
    write.await?;
    Ok(())
}

async fn edit_and_remove(
    orders: &Documents<Order>,
    key: &str,
    method: Method,
    spellings: &[&str],
) -> anyhow::Result<()> {
    let stored = change(orders, key, method, |order| {
        order.readers.remove(&AB);
        let line = line(order);
        line.note = Some("fragile".into());
        line.quantity += 1;
        line.events.push(1);
        line.parts.remove(&AB);
        line.votes.push(Counter(1));
    })
    .await?;
    let lines = stored.map("lines").context("no lines")?;
    let names = Vec::from_iter(lines.iter().map(|(name, ..)| &name[..]));
    let (expected, reader) = match method {
        Method::Replace => (&["ab"][..], "cd"),
        _ => (spellings, "CD"),
    };
    ensure!(names == Vec::from_iter(expected.iter().map(|name| name.as_bytes())));
    ensure!(stored.set("readers") == [reader] && !stored.contains("watchers"));
    let quantity = Documents::<Order>::decode(&stored)?.lines[&AB].quantity;
    ensure!(quantity == 2 * i64::try_from(spellings.len())? + 1);

    change(orders, key, method, |order| {
        let line = line(order);
        line.note = None;
        line.events.push(2);
        line.parts.clear();
        line.votes[0] += 1;
    })
    .await?;
    let stored = change(orders, key, method, |order| {
        order.lines.clear();
        order.names.remove(&Name("ab".into()));
    })
    .await?;
    ensure!(!stored.contains("lines"));
    Ok(())
}

/// Saves a change, checks that the order reads back equal, and returns the stored map.
async fn change(
    orders: &Documents<Order>,
    key: &str,
    method: Method,
    change: fn(&mut Order),
) -> anyhow::Result<MapState> {
    let mut order = orders.get(key).await?.context("no order")?;
    let mut wanted = order.clone();
    change(&mut wanted);
    match method {
        Method::Save => {
            change(&mut order);
            order.save().await?;
        }
        Method::Update => drop(orders.update(key, change).await?),
        Method::Form => drop(
            orders
                .save_changes(key, &order, &wanted, order.context())
                .await?,
        ),
        Method::Replace => drop(orders.replace(key, &wanted).await?),
    }
    let found = orders.get_or_default(key).await?;
    ensure!(*found == wanted, "{found:?} is not {wanted:?}");
    Ok(orders.raw().map(key).read().await?.into_value())
}

fn line(order: &mut Order) -> &mut Line {
    order.lines.entry(AB).or_default()
}
