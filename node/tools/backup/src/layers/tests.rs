//! Tests layers against an in-memory model.

use std::collections::BTreeMap;

use object_store::memory::InMemory;
use proptest::collection::vec;
use proptest::prelude::{any, proptest};
use serde_bytes::ByteBuf;

use super::{LayerWriter, MAX_LAYERS, Merged, Overlay, Removals, push};
use crate::mutants::{Mutant, assert_catches};
use crate::repository::{BackupId, Repository};
use starling::wire::{BackupChange, BackupEntry, Content, Edit, Key, Kind, Mutation};

/// A key, a part and an action: 0 clears the key, 1 removes the part, and any other number sets the
/// part.
type Step = (u8, u8, u8);

fn entry((key, part, what): Step) -> BackupEntry {
    let set = Content {
        edit: Edit::of_key(Kind::Max, Mutation::Offer(what.into())),
        expires_ms: None,
    };
    let (position, change) = match what {
        0 => (vec![key], BackupChange::Cleared),
        1 => (vec![key, part], BackupChange::Contents(Vec::new())),
        _ => (vec![key, part], BackupChange::Contents(vec![set])),
    };
    BackupEntry {
        position: ByteBuf::from(position),
        bucket: 1,
        key: Key::new([key], ""),
        change,
    }
}

/// Makes a layer of each run, on top of a base. Returns whether they always equal the model.
fn equals_model(base: u8, runs: &[Vec<Step>]) -> bool {
    let base: Vec<_> = (0..base)
        .flat_map(|key| (0..4).map(move |part| (key, part, 2)))
        .collect();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    runtime.block_on(async {
        let repository = Repository::of(InMemory::new());
        let id = BackupId(0);
        let mut layers = Vec::new();
        let mut model = BTreeMap::new();
        for run in [&base].into_iter().chain(runs) {
            let mut overlay = Overlay::default();
            for &(key, part, what) in run {
                overlay.add(entry((key, part, what)));
                model.retain(|&(k, p), _| k != key || (what != 0 && p != part));
                model.extend((what > 1).then(|| ((key, part), entry((key, part, what)))));
            }
            let layer = overlay
                .flush(LayerWriter::new(&repository, id))
                .await
                .unwrap();
            push(&repository, id, &mut layers, layer).await.unwrap();
            let mut merged = Merged::new(&repository, &layers, Removals::Applied);
            let mut read = Vec::new();
            while let Some(entry) = merged.next().await.unwrap() {
                read.push(entry);
            }
            if !read.iter().eq(model.values()) || layers.len() > MAX_LAYERS {
                return false;
            }
        }
        true
    })
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(32))]
    #[test]
    fn merged_layers_are_the_latest_state(
        is_large in any::<bool>(),
        runs in vec(vec((0..6_u8, 0..4_u8, 0..5_u8), 0..5), 0..24),
    ) {
        assert!(equals_model(if is_large { 50 } else { 0 }, &runs));
    }
}

#[test]
fn a_merge_above_the_base_keeps_removals() {
    let runs: Vec<_> = (0..10).map(|key| vec![(key, 0, key % 2)]).collect();
    assert_catches(Mutant::MergeDropsDeletes, || equals_model(100, &runs));
}
