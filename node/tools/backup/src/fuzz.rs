//! The fuzz target for the objects of a repository. It is here because their formats are private.
//!
//! ```text
//!   input = u8 what it replaces | a manifest, a chunk, or a compressed chunk
//! ```

#![expect(clippy::expect_used, reason = "a panic reports a finding")]

use std::sync::Arc;

use object_store::memory::InMemory;

use crate::layers::{Merged, Removals};
use crate::repository::{BackupId, Chunk, Folder, Manifest, Partition, Repository, decompress};
use crate::{KeyRestore, KeyRules, RestoreStep, Retention, prune, verify};
use starling::wire::{BackupBucket, BackupChange, BackupEntry, Content, Edit, Key, Kind, Mutation};

/// Verifies, prunes and reads a repository with that object, and plans the restore of its keys.
///
/// # Panics
/// On a finding.
pub fn check(input: &[u8]) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.expect("a runtime can be built");
    match input {
        [MANIFEST, manifest @ ..] => runtime.block_on(use_backup(manifest, &chunk())),
        [CHUNK, chunk @ ..] => runtime.block_on(use_backup(&manifest(), chunk)),
        [COMPRESSED, body @ ..] => drop(decompress(body)),
        _ => {}
    }
}

/// Returns the inputs that the fuzzer starts with.
pub fn seeds() -> Vec<Vec<u8>> {
    let compressed = lz4_flex::block::compress_prepend_size(&chunk());
    let seeds = [
        (MANIFEST, manifest()),
        (CHUNK, chunk()),
        (COMPRESSED, compressed),
    ];
    let seeds = seeds.map(|(what, bytes)| [vec![what], bytes].concat());
    seeds.into()
}

async fn use_backup(manifest: &[u8], chunk: &[u8]) {
    let repository = Repository::of(InMemory::new());
    for (name, object) in [(&*Folder::Backups.name_of(ID), manifest), (NAME, chunk)] {
        let stored = repository.put(name, object).await;
        stored.expect("the storage does not fail");
    }
    verify(&repository, None, true).await.ok();
    let retention = Retention {
        daily: 1,
        ..Retention::default()
    };
    prune(&repository, retention, true).await.ok();
    let Ok(manifest) = repository.backup(ID).await else {
        return;
    };
    std::hint::black_box((manifest.bytes(), manifest.id.to_string()));
    for partition in &manifest.partitions {
        let mut entries = Merged::new(&repository, &partition.layers, Removals::Applied);
        while let Ok(Some(entry)) = entries.next().await {
            let bucket = manifest
                .buckets
                .iter()
                .find(|bucket| bucket.id == entry.bucket);
            std::hint::black_box(entry.token());
            if let (Some(bucket), BackupChange::Contents(contents)) = (bucket, entry.change) {
                plan_restore(bucket, contents);
            }
        }
    }
}

/// Checks that a restore into an empty key terminates.
fn plan_restore(bucket: &BackupBucket, contents: Vec<Content>) {
    let bucket = Arc::new(bucket.clone());
    let rules = KeyRules::default();
    let mut restore = KeyRestore::new(&bucket, contents, Vec::new(), rules, 1);
    loop {
        match restore.next_step() {
            RestoreStep::ReadContents => restore.handle_contents(Vec::new(), 1),
            RestoreStep::Done(_) => return,
            RestoreStep::Survey => restore.handle_survey(false),
            RestoreStep::Begin | RestoreStep::ReadContext | RestoreStep::Write(_) => {}
        }
    }
}

fn manifest() -> Vec<u8> {
    let bucket = |(kind, name): (Kind, &str)| BackupBucket {
        id: kind as u64,
        name: name.to_owned(),
        kind,
        n: 3,
        is_strong: false,
        settings: Vec::new(),
        key_expiry: None,
        indexes: Vec::new(),
        definitions: Vec::new(),
        indexes_within: Vec::new(),
        shape: None,
    };
    let chunk = Chunk {
        name: NAME.to_owned(),
        bytes: 1,
        first_token: 0,
    };
    let partition = Partition {
        layers: vec![vec![chunk]; 2],
        ..Partition::default()
    };
    let manifest = Manifest {
        buckets: Kind::ALL.map(bucket).into(),
        unheard: ["node".to_owned()].into(),
        partitions: vec![partition],
        omitted_regions: ["region".to_owned()].into(),
        rank: Some(ID),
        larger: vec![(ID, 1)],
        restoring: [("bucket".to_owned(), [ID].into())].into(),
        ..Manifest::new(ID, ring::ClusterId(1), 0)
    };
    rmp_serde::to_vec_named(&manifest).expect("a manifest can be encoded")
}

fn chunk() -> Vec<u8> {
    let value = || b"v".to_vec().into();
    let items = Mutation::insert(vec![value()]);
    let edits = [
        Edit::of_key(Kind::Value, Mutation::Put(value())),
        Edit::of_key(Kind::Counter, Mutation::Increment(i64::MIN)),
        Edit::of_key(Kind::Set, Mutation::Add(vec![value()])),
        Edit::of_key(Kind::List, items),
        Edit {
            path: vec![value()],
            ..Edit::of_key(Kind::Flag, Mutation::Switch(true))
        },
    ];
    let changes = edits.map(|edit| {
        let kind = if edit.path.is_empty() {
            edit.kind
        } else {
            Kind::Map
        };
        let expires_ms = Some(1 << 40);
        (
            kind,
            BackupChange::Contents(vec![Content { edit, expires_ms }; 2]),
        )
    });
    let changes = changes
        .into_iter()
        .chain([(Kind::Set, BackupChange::Cleared)]);
    let encode = |(position, (kind, change)): (u8, (Kind, _))| {
        let entry = BackupEntry {
            position: vec![position; 12].into(),
            bucket: kind as u64,
            key: Key::from("k"),
            change,
        };
        rmp_serde::to_vec(&entry).expect("an entry can be encoded")
    };
    (0..).zip(changes).flat_map(encode).collect()
}

const MANIFEST: u8 = 0;
const CHUNK: u8 = 1;
const COMPRESSED: u8 = 2;
const ID: BackupId = BackupId(0);
const NAME: &str = "data/19700101T000000.000Z/0";

#[cfg(test)]
mod tests {
    #[test]
    fn the_seeds_pass() {
        super::seeds().iter().for_each(|seed| super::check(seed));
    }
}
