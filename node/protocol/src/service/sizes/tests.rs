//! How close the estimates are, and that one large key does not mislead them.

use std::collections::{BTreeMap, BTreeSet};

use super::{SizeGauge, SizeSurvey};
use crate::base::keys::KeyPrefix;
use crate::base::storage::{KeyRange, Source, SourceError, Table, Visit, encode_row};
use crdt::kinds::{Leaf, extremum};
use crdt::window::{End, Window as Lifetime, WindowId as LifetimeId};
use crdt::{Actor, Context, Dot, Hlc, Row, Version};
use ring::{BucketId, QBits, ReplicaCount, Token, VnodeId};

const CACHE: BucketId = BucketId(1);
const OTHER: BucketId = BucketId(2);
const ROW_BYTES: u64 = 200;
const NOW_MS: u64 = 1_000;

#[derive(Default)]
struct Rows(BTreeMap<Vec<u8>, Vec<u8>>);

impl Source for Rows {
    fn get(&self, _: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(self.0.get(key).cloned())
    }

    fn scan_range(
        &self,
        _: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let mut rows = self.0.range(range.from.to_vec()..range.to.to_vec());
        _ = rows.try_for_each(|(key, value)| visit(key, value));
        Ok(())
    }
}

impl Rows {
    fn add(&mut self, bucket: BucketId, keys: u64, rows_of_each: u32) {
        let mut random = fastrand::Rng::with_seed(self.0.len() as u64);
        for token in (0..keys).map(|_| Token(random.u64(..))) {
            for row in 0..rows_of_each {
                let key = KeyPrefix::new(3, token, bucket, b"k", &row.to_be_bytes())
                    .as_bytes()
                    .to_vec();
                let value = vec![0; usize::try_from(ROW_BYTES).unwrap() - key.len()];
                self.0.insert(key, value);
            }
        }
    }
}

/// Returns the estimates of some steps, in rows, at a node that owns one partition in `every`.
fn estimates(gauge: &mut SizeGauge, rows: &Rows, every: usize, steps: usize) -> Vec<u64> {
    let bits = QBits::new(4).unwrap();
    let n = ReplicaCount::DEFAULT;
    let survey = SizeSurvey {
        bits,
        now_ms: NOW_MS,
        buckets: BTreeMap::from([(n, BTreeSet::from([CACHE]))]),
        vnodes: bits
            .partitions()
            .step_by(every)
            .map(|partition| VnodeId { n, partition })
            .collect(),
    };
    Vec::from_iter((0..steps).map(|_| gauge.measure(&survey, rows).unwrap()[&CACHE] / ROW_BYTES))
}

#[test]
fn a_small_store_is_measured_exactly_and_a_large_one_closely() {
    let mut gauge = SizeGauge::default();
    let mut rows = Rows::default();
    rows.add(CACHE, 500, 2);
    rows.add(OTHER, 1_000, 1);
    assert_eq!(estimates(&mut gauge, &rows, 1, 2), [1_000, 1_000]);

    rows.add(CACHE, 49_000, 1);
    rows.add(OTHER, 50_000, 1);
    for every in [1, 4] {
        let all = estimates(&mut gauge, &rows, every, 40);
        assert!(
            all.iter().all(|rows| (45_000..55_000).contains(rows)),
            "{all:?}"
        );
    }
    assert_eq!(estimates(&mut gauge, &Rows::default(), 1, 1), [0]);
}

#[test]
fn one_large_key_is_not_scaled_up() {
    let mut rows = Rows::default();
    rows.add(CACHE, 1, 20_000);
    rows.add(CACHE, 20_000, 1);
    let all = estimates(&mut SizeGauge::default(), &rows, 1, 40);
    assert!(
        all.iter().all(|rows| (18_000..45_000).contains(rows)),
        "{all:?}"
    );
}

#[test]
fn only_keys_count_that_have_neither_expired_nor_been_deleted() {
    let size = |end: End, value: Option<usize>| {
        let key = KeyPrefix::new(3, Token(5), CACHE, b"k", b"");
        let row = |body| {
            let version = Version::new(Hlc::at(0), None, body);
            Row::write(
                Dot::new(Actor { node: 1, nonce: 1 }, 1),
                version,
                Context::default(),
            )
        };
        let id = LifetimeId::MIN;
        let noted = Lifetime {
            id,
            end: End::NEVER,
        };
        let value = value.map(|length| row(vec![0; length].into()).in_window(noted));
        let value = value.map(|row| (key.row(Leaf::Register, &[]), row));
        let all = [(key.lifetime(id), row(extremum::encode_end(end)))]
            .into_iter()
            .chain(value);
        let stored =
            all.map(|(key, row)| (key.as_bytes().to_vec(), encode_row(key.as_bytes(), &row)));
        estimates(&mut SizeGauge::default(), &Rows(stored.collect()), 1, 1)[0]
    };
    assert!(size(End::at(NOW_MS + 1), Some(2_000)) >= 10);
    assert_eq!(size(End::at(NOW_MS), Some(2_000)), 0);
    assert_eq!(size(End::NEVER, None), 0);
}
