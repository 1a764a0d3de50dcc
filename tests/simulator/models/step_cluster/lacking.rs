//! The list of the documents that lack an indexed field, on three nodes.

use super::finds::write_of;
use protocol::cluster::{BucketProperties, BucketStamp};
use protocol::field_index::{FieldIndex, all_entries};
use protocol::mutants::{Mutant, assert_catches};
use protocol::storage::{Stage, Table};
use protocol::vnode::Policies;
use ring::{BucketId, NodeId, ReplicaCount};
use simulator::step_cluster::StepCluster;
use wire::{
    BucketChange, CandidatePage, Condition, Edit, FindExtension, FindRequest, FindRound, Index,
    IndexOrder, KeyExpiry, Kind, Lacking, Mutation, Request, Response, WriteRequest,
};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);

/// One document, in a bucket with an index of the field `rider`.
struct Scooter {
    cluster: StepCluster,
    writes: u64,
}

impl Scooter {
    fn new(key_expiry: Option<KeyExpiry>, format: u8) -> Self {
        let cluster = StepCluster::serving(|state| {
            let stamp = BucketStamp {
                wall_ms: 0,
                node: A,
            };
            let mut properties = BucketProperties::new(Kind::Map, ReplicaCount::DEFAULT);
            properties.defaults.key_expiry = key_expiry;
            state.buckets.create("b", properties, stamp).unwrap();
            let change = BucketChange::CreateIndex(index());
            state.buckets.change("b", &change, stamp).unwrap();
        });
        let mut scooter = Self { cluster, writes: 0 };
        scooter.set_format(format);
        scooter
    }

    fn set_format(&mut self, format: u8) {
        let index = FieldIndex::new(BucketId::of_name("b"), ReplicaCount::DEFAULT, &index());
        let list = (format >= 10).then(|| index.lacking_list());
        self.cluster.set_policies(Policies {
            format,
            indexes: Some(list.into_iter().chain([index]).collect()),
            ..Policies::default()
        });
        self.cluster.advance(3);
    }

    fn put(&mut self, node: NodeId, field: &str, ttl_ms: Option<u64>) {
        let edit = Edit {
            path: vec![field.as_bytes().to_vec().into()],
            kind: Kind::Register,
            mutation: Mutation::Put(b"x".to_vec().into()),
        };
        self.write(node, edit, ttl_ms);
    }

    /// The writing node alone acknowledges, so that a test can cut the others off.
    fn write(&mut self, node: NodeId, edit: Edit, ttl_ms: Option<u64>) {
        self.writes += 1;
        let write = WriteRequest {
            ttl_ms,
            w: Some(1),
            ..write_of(edit, self.writes)
        };
        let response = self.cluster.request(node, &Request::Write(write));
        assert!(matches!(response, Response::Written(_)), "{response:?}");
    }

    fn lacking(&mut self, nodes: [NodeId; 2]) -> CandidatePage {
        let find = FindRequest {
            bucket: "b".to_owned(),
            field: index().field,
            condition: Condition::equals(Vec::new()),
            needs_numbers: false,
            cursor: None,
            limit: 10,
            extension: Some(FindExtension::default()),
            lacking: Some(Lacking::Only),
            r: None,
            timeout_ms: 1_000,
        };
        let mut round = FindRound::of(&find);
        let request = Request::Find(Box::new(find));
        let found = nodes
            .into_iter()
            .find_map(|node| match self.cluster.request(node, &request) {
                Response::Candidates(reply) => round.handle_reply(node, *reply),
                other => panic!("{other:?}"),
            });
        found.expect("two owners have answered").page
    }

    fn is_listed(&mut self, nodes: [NodeId; 2]) -> bool {
        !self.lacking(nodes).candidates.is_empty()
    }

    /// A deletes the document, which B misses. Then B writes another field, which A misses. The
    /// merge of the two lacks the rider, although neither node stores such a document.
    fn split(&mut self) {
        self.put(A, "rider", None);
        self.cluster.advance(3);
        assert!(!self.is_listed([A, B]));
        self.cluster.cut(B);
        self.write(A, Edit::of_key(Kind::Map, Mutation::Delete), None);
        self.put(B, "battery", None);
    }

    fn entries(&self, node: NodeId) -> usize {
        let (from, to) = all_entries();
        let store = Stage::new(self.cluster.engine(node));
        store.range(Table::Meta, &from, &to, 9).unwrap().len()
    }
}

fn index() -> Index {
    Index {
        field: "rider".parse().unwrap(),
        order: IndexOrder::Text,
    }
}

#[test]
fn an_empty_key_stays_listed_until_all_owners_have_its_delete() {
    assert_catches(Mutant::RemovalOfFieldForgotten, || {
        let mut scooter = Scooter::new(None, 10);
        scooter.split();
        scooter.cluster.restart(A);
        scooter.cluster.advance(5);
        let is_listed = scooter.is_listed([A, B]);
        // Two owners agree that the key is empty, which saves its read.
        assert!(!scooter.is_listed([A, C]));
        scooter.cluster.heal();
        scooter.cluster.advance(15);
        scooter.write(A, Edit::of_key(Kind::Map, Mutation::Delete), None);
        scooter.cluster.advance(30);
        assert_eq!([A, B, C].map(|node| scooter.entries(node)), [0; 3]);
        is_listed
    });
}

#[test]
fn an_upgrade_lists_the_deletes_that_have_not_spread() {
    let mut scooter = Scooter::new(None, 9);
    scooter.split();
    assert!(scooter.lacking([A, B]).omits_lacking);
    scooter.set_format(10);
    let page = scooter.lacking([A, B]);
    assert_eq!((page.omits_lacking, page.candidates.len()), (false, 1));
}

#[test]
fn a_document_is_listed_before_its_field_expires() {
    assert_catches(Mutant::ExpiringFieldCounts, || {
        let mut scooter = Scooter::new(None, 10);
        scooter.put(A, "battery", None);
        scooter.put(A, "rider", Some(3_600_000));
        scooter.cluster.advance(30);
        scooter.is_listed([A, B])
    });
}

#[test]
fn a_document_is_listed_if_its_field_can_end_with_another_lifetime() {
    assert_catches(Mutant::FieldOutlastsAllLifetimes, || {
        let mut scooter = Scooter::new(Some(KeyExpiry::Renewed), 10);
        scooter.put(A, "rider", Some(60_000));
        scooter.put(A, "battery", Some(60_000));
        scooter.cluster.advance(3);
        assert!(!scooter.is_listed([A, B]));

        let mut scooter = Scooter::new(Some(KeyExpiry::Renewed), 10);
        scooter.cluster.cut(B);
        scooter.put(A, "rider", Some(3_600_000));
        scooter.put(B, "battery", Some(7_200_000));
        scooter.cluster.heal();
        scooter.cluster.advance(30);
        scooter.is_listed([A, B])
    });
}
