//! Transfers between the documents of one partition key. If a condition had two winners, the sum of
//! the balances would change, or a counter would be overdrawn.

use std::sync::Arc;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::{Shared, clients};
use crate::cluster::{Cluster, until};
use starling::field::Counter;
use starling::{Client, Document, Documents, Error, ErrorKind, Outcome};

/// Some accounts, and the tellers that move money between them until the sessions stop.
#[derive(Debug)]
pub struct Bank {
    accounts: Accounts,
    tellers: JoinSet<Tally>,
}

#[derive(Debug, Clone)]
struct Accounts {
    documents: Documents<Account>,
    branch: String,
}

/// The money is kept twice, because two winners harm a register and a counter in different ways.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Account {
    balance: i64,
    ledger: Counter,
    payments: Counter,
}

/// What a teller was told.
#[derive(Debug, Default)]
struct Tally {
    acknowledged: i64,
    in_doubt: i64,
}

impl Bank {
    /// The bucket of maps that a bank needs.
    pub const BUCKET: &str = "bank";

    /// Opens the accounts under the partition key `branch`, and starts the tellers.
    ///
    /// # Errors
    /// If the accounts cannot be created.
    pub async fn open(
        cluster: &Cluster,
        branch: &str,
        shared: &Arc<Shared>,
    ) -> anyhow::Result<Self> {
        let accounts_of = |client: &Client| Accounts {
            documents: client.documents(Self::BUCKET),
            branch: branch.to_owned(),
        };
        let accounts = accounts_of(&cluster.client().await?);
        let opened = Account {
            balance: DEPOSIT,
            ledger: Counter(DEPOSIT),
            payments: Counter(0),
        };
        let batch = accounts.documents.within(branch).batch();
        let batch = (NAMES.iter()).fold(batch, |batch, name| batch.create(name, &opened));
        batch.await.context("the accounts were not opened")?;
        let mut tellers = JoinSet::new();
        // Each client has its own opinion of which owner is alive.
        for _ in 0..2 {
            for client in clients(cluster).await? {
                tellers.spawn(accounts_of(&client).keep_transferring(Arc::clone(shared)));
            }
        }
        Ok(Self { accounts, tellers })
    }

    /// Waits for the tellers, and checks the accounts. Returns the number of transfers.
    ///
    /// # Errors
    /// If money was made or lost, an account is overdrawn, or the transfers are not those that the
    /// tellers were told of.
    pub async fn audit(self) -> anyhow::Result<i64> {
        let tallies = self.tellers.join_all().await;
        let least: i64 = tallies.iter().map(|tally| tally.acknowledged).sum();
        let most = least + tallies.iter().map(|tally| tally.in_doubt).sum::<i64>();
        let settled = || async { self.accounts.settle().await.ok().flatten() };
        let accounts = until("the accounts are settled", settled).await?;
        let sum = |of: fn(&Account) -> i64| accounts.iter().map(|it| of(it)).sum::<i64>();
        let is_sound = |it: &Document<Account>| it.balance >= 0 && it.balance == it.ledger.0;
        let transfers = sum(|account| account.payments.0);
        ensure!(
            sum(|account| account.balance - DEPOSIT) == 0
                && accounts.iter().all(is_sound)
                && (least..=most).contains(&transfers),
            "after {least} to {most} transfers: {accounts:#?}"
        );
        Ok(transfers)
    }
}

impl Accounts {
    async fn keep_transferring(self, shared: Arc<Shared>) -> Tally {
        let mut tally = Tally::default();
        while !shared.is_over() {
            match self.transfer().await {
                Ok(is_made) => tally.acknowledged += i64::from(is_made),
                Err(error) if error.kind() == ErrorKind::NotCurrent => {}
                Err(error) => {
                    tally.in_doubt += i64::from(error.outcome() != Outcome::NotApplied);
                    shared.note(&error);
                }
            }
            tokio::time::sleep(PAUSE.mul_f64(fastrand::f64())).await;
        }
        tally
    }

    /// Returns false if the payer has no money.
    async fn transfer(&self) -> Result<bool, Error> {
        let from = fastrand::usize(..NAMES.len());
        let to = (from + fastrand::usize(1..NAMES.len())) % NAMES.len();
        let (payer, payee) = (self.get(NAMES[from]).await?, self.get(NAMES[to]).await?);
        let Some((mut payer, mut payee)) = payer.filter(|it| it.balance > 0).zip(payee) else {
            return Ok(false);
        };
        let amount = fastrand::i64(1..=payer.balance);
        payer.balance -= amount;
        payer.ledger -= amount;
        payer.payments += 1;
        payee.balance += amount;
        payee.ledger += amount;
        let batch = self.documents.within(&*self.branch).batch();
        let batch = batch.save_if_unchanged(payer).save_if_unchanged(payee);
        batch.await.map(|_| true)
    }

    /// Reads all accounts, and deletes them unless a transfer in doubt has changed one since.
    async fn settle(&self) -> Result<Option<Vec<Document<Account>>>, Error> {
        let mut accounts = Vec::new();
        let mut batch = self.documents.within(&*self.branch).batch();
        for name in NAMES {
            let Some(account) = self.get(name).await? else {
                return Ok(None);
            };
            batch = batch.delete_if_unchanged(&account);
            accounts.push(account);
        }
        batch.await.map(|_| Some(accounts))
    }

    async fn get(&self, name: &str) -> Result<Option<Document<Account>>, Error> {
        self.documents.get((&*self.branch, name)).await
    }
}

const NAMES: [&str; 3] = ["ada", "bob", "eve"];
const DEPOSIT: i64 = 100;
/// The longest pause of a teller, which leaves the other sessions their share of a small machine.
const PAUSE: std::time::Duration = std::time::Duration::from_millis(30);
