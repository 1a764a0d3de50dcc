//! The workloads on large documents: orders with two addresses and five lines, as typed documents.

use std::collections::BTreeMap;
use std::iter::repeat_with;

use serde::{Deserialize, Serialize};

use super::operations::{OperationResult, OperationRunner};
use starling::{Documents, Error};

/// The names of the outermost fields mark an order as the data of a benchmark.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Order {
    bench_number: String,
    bench_state: String,
    bench_note: String,
    bench_placed_at: u32,
    bench_billing: Address,
    bench_shipping: Address,
    bench_lines: BTreeMap<String, Line>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Address {
    name: String,
    street: String,
    city: String,
    postcode: String,
    country: String,
    phone: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Line {
    article: String,
    title: String,
    quantity: u8,
    cents: u16,
    is_gift: bool,
}

impl Order {
    fn draw() -> Self {
        let text = |length| repeat_with(fastrand::alphanumeric).take(length).collect();
        let address = || Address {
            name: text(16),
            street: text(22),
            city: text(9),
            postcode: text(5),
            country: text(2),
            phone: text(13),
        };
        let line = || Line {
            article: text(10),
            title: text(28),
            quantity: fastrand::u8(1..5),
            cents: fastrand::u16(..),
            is_gift: fastrand::bool(),
        };
        Self {
            bench_number: text(12),
            bench_state: text(7),
            bench_note: text(60),
            bench_placed_at: fastrand::u32(..),
            bench_billing: address(),
            bench_shipping: address(),
            bench_lines: (1..=5).map(|at| (at.to_string(), line())).collect(),
        }
    }
}

impl OperationRunner<'_> {
    /// The key is random, so that a second run with the same prefix finds it free too.
    pub(super) async fn create_order(&self) -> Result<OperationResult, Error> {
        let key = self.benchmark.key(fastrand::u64(..));
        let mut create = self.orders().create(key, Order::draw());
        if let Some(w) = self.benchmark.w {
            create = create.w(w);
        }
        if let Some(durability) = self.benchmark.durability {
            create = create.durability(durability);
        }
        create.await?;
        Ok(OperationResult::default())
    }

    pub(super) async fn replace_order(&self, key: String) -> Result<OperationResult, Error> {
        self.orders().replace(key, Order::draw()).await?;
        Ok(OperationResult::default())
    }

    pub(super) async fn read_order(&self, key: String) -> Result<OperationResult, Error> {
        Ok(OperationResult {
            is_not_found: self.with_r(self.orders().get(key)).await?.is_none(),
            ..OperationResult::default()
        })
    }

    fn orders(&self) -> Documents<Order> {
        self.client.documents(&self.benchmark.bucket)
    }
}
