//! Saves and forms merge, but not into a document that nobody has meant.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use super::cluster_with_orders;
use starling::field::{Counter, Whole};
use starling::{Document, Documents, Error, ErrorKind, Outcome};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Account {
    name: String,
    address: String,
    points: Counter,
    loans: BTreeMap<String, Loan>,
    wallet: Whole<Wallet>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Loan {
    lender: Option<String>,
    owed: Counter,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Wallet {
    balance: u32,
}

fn ada() -> Account {
    let loan = Loan {
        lender: Some("bob".into()),
        owed: Counter(1),
    };
    Account {
        name: "Ada".into(),
        points: Counter(10),
        loans: BTreeMap::from([("car".into(), loan)]),
        ..Account::default()
    }
}

#[derive(Debug, Clone, Copy)]
enum Way {
    Save,
    Form,
    NamedForm(&'static str),
}

async fn write(
    accounts: &Documents<Account>,
    mut read: Document<Account>,
    way: Way,
    change: fn(&mut Account),
) -> Result<(), Error> {
    let shown = read.clone();
    change(&mut read);
    let form = accounts.save_changes("a", &shown, &read, read.context());
    match way {
        Way::Save => read.save().await,
        Way::Form => form.await,
        Way::NamedForm(name) => form.idempotency_key(name).await,
    }
    .map(drop)
}

fn is_refused(result: Result<(), Error>) -> bool {
    result
        .is_err_and(|it| (it.kind(), it.outcome()) == (ErrorKind::NotCurrent, Outcome::NotApplied))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_save_or_form_is_refused_where_its_merge_makes_no_sense() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let accounts = client.documents::<Account>("orders");
    let read = async || accounts.get("a").await?.context("no account");
    let relocate: fn(&mut Account) = |account| account.address = "1 Rue de Rivoli".into();
    for way in [Way::Save, Way::Form, Way::NamedForm("stale")] {
        accounts.replace("a", ada()).await?;
        let stale = read().await?;
        accounts.delete("a").await?;
        accounts.create("a", ada()).await?;
        ensure!(
            is_refused(write(&accounts, stale, way, relocate).await),
            "{way:?}"
        );

        let (first, second) = (read().await?, read().await?);
        let reset: fn(&mut Account) = |account| account.points = Counter(0);
        write(&accounts, first, Way::Save, reset).await?;
        ensure!(
            is_refused(write(&accounts, second, way, reset).await),
            "{way:?}"
        );

        let stale = read().await?;
        accounts
            .update("a", |account| account.loans.clear())
            .await?;
        let owe: fn(&mut Account) = |it| it.loans.values_mut().for_each(|loan| loan.owed += 1);
        ensure!(
            is_refused(write(&accounts, stale, way, owe).await),
            "{way:?}"
        );
        let left = read().await?;
        ensure!(left.points == 0 && left.loans.is_empty() && left.address.is_empty());
    }

    let three: fn(&mut Account) = |account| account.points = Counter(3);
    let (first, second) = (read().await?, read().await?);
    write(&accounts, first, Way::Form, three).await?;
    ensure!(is_refused(write(&accounts, second, Way::Form, three).await));
    ensure!(read().await?.points == 3);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_save_or_form_still_merges_with_other_changes() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let accounts = client.documents::<Account>("orders");
    let read = async || accounts.get("a").await?.context("no account");
    // This document has no stored register.
    accounts.at("a").counter("points").add(10).await?;
    write(&accounts, read().await?, Way::Form, |it| {
        it.name = "Ada".into()
    })
    .await?;
    accounts.replace("a", ada()).await?;

    let wallet = accounts.raw().map("a").register("wallet");
    wallet.set(r#"{"balance":0,"is_blocked":true}"#).await?;
    for (balance, way) in (1..).zip([Way::Save, Way::NamedForm("top-up")]) {
        let (stale, again) = (read().await?, read().await?);
        accounts.update("a", |it| it.address.push('x')).await?;
        accounts.at("a").counter("points").add(2).await?;
        let change: fn(&mut Account) = |account| {
            account.address = format!("later {}", account.wallet.balance + 1);
            account.points = Counter(0);
            account.wallet.balance += 1;
        };
        write(&accounts, stale, way, change).await?;
        if let Way::NamedForm(_) = way {
            write(&accounts, again, way, change).await?;
        }
        let saved = read().await?;
        ensure!(
            saved.address == format!("later {balance}") && saved.points == 2,
            "{saved:?}"
        );
        let stored = wallet.read().await?.into_value().context("no wallet")?;
        ensure!(stored == format!(r#"{{"balance":{balance},"is_blocked":true}}"#));
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_takes_documents_of_several_types() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let wallets = client.documents::<Wallet>("orders");
    let loans = client.documents::<Loan>("orders");
    wallets
        .create(("ada", "wallet"), Wallet { balance: 9 })
        .await?;
    let loan = &ada().loans["car"];
    let lend = async || {
        let mut wallet = wallets.get_or_default(("ada", "wallet")).await?;
        wallet.balance -= 4;
        let batch = wallets.within("ada").batch().save_if_unchanged(wallet);
        batch.of::<Loan>().create("loan-1", loan).await
    };
    lend().await?;
    ensure!(
        lend()
            .await
            .is_err_and(|error| error.kind() == ErrorKind::AlreadyExists)
    );
    ensure!(wallets.get_or_default(("ada", "wallet")).await?.balance == 5);
    ensure!(*loans.get_or_default(("ada", "loan-1")).await? == *loan);
    cluster.finish()
}
