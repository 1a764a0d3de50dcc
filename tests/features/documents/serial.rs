//! Two closures on one document give the result of one of their two orders, whatever they read and
//! whatever serde leaves out.

use std::collections::BTreeMap;

use anyhow::ensure;
use fastrand::Rng;
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::cluster_with_orders;
use starling::field::{Counter, DisableFlag, Flag, List, Max, Set, Whole};
use starling::{Documents, Error};
use starling_tests::cluster::block_on;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Account {
    name: String,
    balance: Counter,
    #[serde(skip_serializing_if = "is_zero")]
    points: Counter,
    #[serde(
        alias = "nick",
        rename = "nickname",
        skip_serializing_if = "Option::is_none"
    )]
    nick: Option<String>,
    credits: BTreeMap<u8, i64>,
    loans: BTreeMap<String, Loan>,
    steps: List<u8>,
    tags: Set<u8>,
    best: Max,
    is_seen: Flag,
    is_allowed: DisableFlag,
    limit: Option<Whole<(u8, u8)>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Loan {
    lender: Option<u8>,
    #[serde(skip_serializing_if = "String::is_empty")]
    note: String,
    owed: Counter,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_zero(counter: &Counter) -> bool {
    *counter == 0
}

/// Makes the change with this number. Most changes depend on a field that they do not write.
fn change(number: u8, account: &mut Account) {
    let small = number / CHANGES % 3;
    match number % CHANGES {
        0 if account.balance >= 10 => account.balance -= 10,
        0 | 1 => account.balance += i64::from(small) * 5,
        2 => account.balance += account.credits.remove(&small).unwrap_or(0),
        3 => _ = account.credits.insert(small, 50 + account.points.get()),
        4 => account.points = Counter(i64::from(account.points == 0)),
        5 => account.nick = account.nick.is_none().then(|| account.balance.to_string()),
        6 => {
            let length = account.steps.len();
            account.steps.push(u8::try_from(length).unwrap_or(0));
        }
        7 => account.steps.iter_mut().take(1).for_each(|step| *step += 1),
        8 if account.tags.remove(&small) => account.points += 1,
        8 => _ = account.tags.insert(small),
        9 => account.best.offer(account.best.get().unwrap_or(0) + 1),
        10 => account.is_seen = Flag(!account.is_allowed.get()),
        11 => account.is_allowed = DisableFlag(!account.is_seen.get()),
        12 => account.loans.clear(),
        13 => account.loans.values_mut().for_each(|loan| loan.owed += 1),
        14 => {
            let loan = account.loans.entry(small.to_string()).or_default();
            loan.lender = loan.lender.xor(Some(small));
            loan.note = if account.nick.is_some() { "known" } else { "" }.into();
        }
        _ => account.limit = account.limit.xor(Some(Whole((small, small)))),
    }
}

const CHANGES: u8 = 16;

fn after(mut account: Account, numbers: &[u8]) -> Account {
    numbers.iter().for_each(|&it| change(it, &mut account));
    account
}

/// Runs the second change between the read and the write of the first, and returns the result.
async fn interleave(
    [own, other]: &[Documents<Account>; 2],
    key: &str,
    [first, second]: [u8; 2],
) -> Result<Account, Error> {
    let mut rival = Some(other.update(key, |account| change(second, account)));
    own.update(key, |account| {
        rival.take().map(block_on).transpose().unwrap();
        change(first, account);
    })
    .await?;
    Ok(own.get_or_default(key).await?.into_value())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_pairs_of_closures_give_the_result_of_one_order() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let both = [client, cluster.client().await?].map(|it| it.documents::<Account>("orders"));
    for seed in 0..200 {
        let (mut random, key) = (Rng::with_seed(seed), seed.to_string());
        let start = after(Account::default(), &[(); 24].map(|()| random.u8(..)));
        both[0].create(&key, &start).await?;
        let first = random.u8(..);
        let second = if random.bool() { first } else { random.u8(..) };
        let result = interleave(&both, &key, [first, second]).await?;
        let orders = [[first, second], [second, first]].map(|it| after(start.clone(), &it));
        ensure!(orders.contains(&result), "seed {seed}: {result:?}");

        // All but the first of these share one write, in the order of their calls.
        let numbers = [(); 6].map(|()| random.u8(..));
        let update = |number| both[0].update(&key, move |account| change(number, account));
        let returned = try_join_all(numbers.map(update)).await?;
        for (count, returned) in (1..).zip(&returned) {
            ensure!(
                *returned == after(result.clone(), &numbers[..count]),
                "seed {seed}"
            );
        }
        ensure!(
            *both[1].get_or_default(&key).await? == returned[5],
            "seed {seed}"
        );
    }
    cluster.finish()
}
