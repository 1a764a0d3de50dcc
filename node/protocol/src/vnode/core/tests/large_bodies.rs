//! Reads that leave out the bodies of large versions.

use bytes::Bytes;

use super::bounded_counters::{change, synced};
use super::{Disk, ID, NODES, Owner, key};
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::{KeyedRow, ReadRows, Selection};
use crate::base::storage::{KeyRange, Outline, Source, SourceError, Stage, Table, Visit};
use crate::mutants::{Mutant, assert_catches};
use crate::vnode::core::{Action, Selected};
use crdt::kinds::Leaf;
use crdt::{Actor, Clock, Context, Dot, Hlc, Row, Version};
use ring::{BucketId, PartitionId, ReplicaCount, Token, VnodeId};

#[test]
fn bodies_over_the_requested_size_are_left_out_and_their_dots_are_named() {
    let prefix = KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"");
    let dot = |counter| Dot::new(Actor { node: 1, nonce: 1 }, counter);
    let version = |body: &'static str| Version::new(Hlc::at(1), None, Bytes::from(body));
    let mut row = Row::write(dot(1), version("four"), Context::default());
    row.join(&Row::write(dot(2), version("longer"), Context::default()));
    row.join(&Row::write(dot(3), version(""), Context::default()));
    let answer = |bodies_up_to| {
        let selected = Selected {
            rows: vec![KeyedRow {
                key: prefix.row(Leaf::Value, b""),
                row: row.clone(),
            }],
            ..Selected::default()
        };
        let read = ReadRows {
            vnode: VnodeId {
                n: ReplicaCount::DEFAULT,
                partition: PartitionId(0),
            },
            selection: Selection::Key(prefix.clone()),
            whole_clock: false,
            durable: None,
            bodies_up_to,
            archive: None,
            with_windows: false,
            shown_at_ms: None,
        };
        let answer = selected.answer(&read, Clock::default(), false);
        let versions = answer.rows[0].row.versions().values();
        let bodies: Vec<Bytes> = versions.map(|version| version.body.clone()).collect();
        (bodies, answer.left_out.iter().collect::<Vec<_>>())
    };
    let bodies = |all: [&'static str; 3]| Vec::from(all.map(Bytes::from));
    assert_eq!(answer(None), (bodies(["four", "longer", ""]), vec![]));
    assert_eq!(answer(Some(4)), (bodies(["four", "", ""]), vec![dot(2)]));
    assert_eq!(
        answer(Some(0)),
        (bodies(["", "", ""]), vec![dot(1), dot(2)])
    );
}

#[test]
fn rights_are_always_sent_because_an_owner_may_have_corrected_them() {
    assert_catches(Mutant::CorrectedRightsLeftOut, || {
        let [mut owner, ..] = synced();
        change(&mut owner, 1, 9).unwrap();
        let read = ReadRows {
            vnode: ID,
            selection: Selection::Key(key()),
            whole_clock: false,
            durable: None,
            bodies_up_to: Some(0),
            archive: None,
            with_windows: false,
            shown_at_ms: None,
        };
        let answer = (owner.vnode).read(&read, &owner.limits, &Stage::new(&owner.disk));
        answer.unwrap().unwrap().left_out.is_empty()
    });
}

/// A disk whose rows have outlines in memory.
struct Outlined<'a>(&'a Disk);

impl Source for Outlined<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        self.0.get(table, key)
    }

    fn outline(&self, key: &[u8]) -> Option<Outline> {
        let Disk(stored, _) = self.0;
        Outline::of(stored.get(&(Table::Data, key.to_vec()))?)
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        self.0.scan_range(table, range, visit)
    }
}

#[test]
fn an_outline_gives_the_same_answer_unread_if_all_bodies_are_left_out() {
    let mut owner = Owner::new(NODES[0]);
    for (op, value) in [(1, "four"), (2, "longer")] {
        let put = Action::Put(Bytes::from(value));
        owner.write(op, &Context::default(), put).unwrap();
    }
    let Disk(stored, reads) = &owner.disk;
    let (_, key) = stored.keys().find(|(of, _)| *of == Table::Data).unwrap();
    for (bodies_up_to, left_out, is_read) in [
        (Some(3), 2, false),
        (Some(4), 1, true),
        (Some(6), 0, true),
        (None, 0, true),
    ] {
        let read = ReadRows {
            vnode: ID,
            selection: Selection::Row(RowKey::decode(key).unwrap()),
            whole_clock: false,
            durable: None,
            bodies_up_to,
            archive: None,
            with_windows: false,
            shown_at_ms: None,
        };
        let answer = |source: &dyn Source| {
            let answer = owner.vnode.read(&read, &owner.limits, &Stage::new(source));
            answer.unwrap().unwrap()
        };
        let from_rows = answer(&owner.disk);
        assert_eq!(from_rows.left_out.len(), left_out);
        reads.set(0);
        assert_eq!(answer(&Outlined(&owner.disk)), from_rows);
        assert_eq!(reads.get() > 0, is_read, "{bodies_up_to:?}");
    }
}
