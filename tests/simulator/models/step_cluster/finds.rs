//! Builds, repairs and drops of a secondary index, on three nodes.

use std::collections::BTreeSet;
use std::ops::Range;

use protocol::cluster::{BucketProperties, BucketStamp};
use protocol::disk_space::Room;
use protocol::field_index::{FieldIndex, all_entries};
use protocol::mutants::{Mutant, assert_catches};
use protocol::storage::{Stage, Table};
use protocol::vnode::Policies;
use ring::{BucketId, NodeId, ReplicaCount};
use simulator::step_cluster::{StepCluster, StoredEntry};
use wire::{
    BucketChange, Condition, Edit, FindRequest, FindResponse, FindRound, Index, IndexOrder, Kind,
    Mutation, OperationId, Request, Response, Scope, WriteItem, WriteRequest,
};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn index() -> Index {
    Index {
        field: "tags".parse().unwrap(),
        order: IndexOrder::Text,
    }
}

/// Returns a cluster with one set, whose vnodes have not heard of the index yet.
fn with_elements(elements: Range<u32>) -> StepCluster {
    let mut cluster = StepCluster::serving(|state| {
        let stamp = BucketStamp {
            wall_ms: 0,
            node: A,
        };
        let properties = BucketProperties::new(Kind::Map, ReplicaCount::DEFAULT);
        state.buckets.create("b", properties, stamp).unwrap();
        state
            .buckets
            .change("b", &BucketChange::CreateIndex(index()), stamp)
            .unwrap();
    });
    cluster.advance(3);
    add(&mut cluster, elements);
    cluster
}

fn with_index(elements: Range<u32>) -> StepCluster {
    let mut cluster = with_elements(elements);
    declare(&mut cluster, &[index()]);
    cluster.advance(3);
    cluster
}

fn declare(cluster: &mut StepCluster, indexes: &[Index]) {
    let of_bucket = |index| FieldIndex::new(BucketId::of_name("b"), ReplicaCount::DEFAULT, index);
    cluster.set_policies(Policies {
        indexes: Some(indexes.iter().map(of_bucket).collect()),
        ..Policies::default()
    });
}

fn add(cluster: &mut StepCluster, elements: Range<u32>) {
    let sequence = elements.start.into();
    let elements = elements.map(|number| number.to_be_bytes().to_vec().into());
    let edit = Edit {
        path: index().field.names().to_vec(),
        kind: Kind::Set,
        mutation: Mutation::Add(elements.collect()),
    };
    let write = Request::Write(write_of(edit, sequence));
    assert!(matches!(cluster.request(A, &write), Response::Written(_)));
}

pub(super) fn write_of(edit: Edit, sequence: u64) -> WriteRequest {
    let item = WriteItem {
        sort: Vec::new().into(),
        edits: vec![edit],
        context: Vec::new().into(),
        only_if_current: false,
        fingerprint: None,
        excerpt: Vec::new(),
        requirements: Vec::new(),
    };
    WriteRequest {
        bucket: "b".to_owned(),
        partition: vec![1].into(),
        items: vec![item],
        operation: OperationId {
            client: (1, 1),
            sequence,
        },
        age_ms: 0,
        ttl_ms: None,
        w: None,
        durability: None,
        return_value: false,
        timeout_ms: 1_000,
        sloppy: None,
        pw: None,
        scope: Scope::Local,
        finished: None,
    }
}

fn ask(cluster: &mut StepCluster, node: NodeId, element: u32) -> FindResponse {
    let find = FindRequest {
        bucket: "b".to_owned(),
        field: index().field,
        condition: Condition::equals(element.to_be_bytes().into()),
        needs_numbers: false,
        cursor: None,
        limit: 10,
        extension: None,
        lacking: None,
        r: None,
        timeout_ms: 1_000,
    };
    match cluster.request(node, &Request::Find(Box::new(find))) {
        Response::Candidates(found) => *found,
        other => panic!("{other:?}"),
    }
}

/// Returns the number of candidates at the first node, if that node counts for the find.
fn candidates(cluster: &mut StepCluster, element: u32) -> Option<usize> {
    let page = ask(cluster, A, element).page;
    page.partitions.contains(0).then_some(page.candidates.len())
}

fn entries(cluster: &StepCluster) -> Vec<StoredEntry> {
    let (from, to) = all_entries();
    Stage::new(cluster.engine(A))
        .range(Table::Meta, &from, &to, usize::MAX)
        .unwrap()
}

#[test]
fn a_build_includes_concurrent_writes_and_survives_a_restart() {
    assert_catches(Mutant::BuildIgnoresWrites, || {
        let mut cluster = with_elements(1..600);
        declare(&mut cluster, &[index()]);
        while entries(&cluster).is_empty() {
            cluster.advance_in_steps(1, 10);
        }
        assert_eq!(candidates(&mut cluster, 1), None);
        add(&mut cluster, 0..1);
        add(&mut cluster, 600..601);
        cluster.restart(A);
        cluster.advance(5);
        assert_eq!(cluster.manager(A).index_rebuilds(), 0);
        [0, 1, 600].map(|element| candidates(&mut cluster, element)) == [Some(1); 3]
    });
}

#[test]
fn a_build_waits_for_disk_space() {
    let mut cluster = with_elements(0..3);
    cluster.set_room(A, Room::Scarce);
    declare(&mut cluster, &[index()]);
    cluster.advance(3);
    assert!(entries(&cluster).is_empty() && ask(&mut cluster, A, 0).page.is_building);
    cluster.set_room(A, Room::Ample);
    cluster.advance(1);
    cluster.set_room(A, Room::Spent);
    assert_eq!(candidates(&mut cluster, 0), Some(1));
}

#[test]
fn writes_are_indexed_before_the_agreed_state_arrives() {
    assert_catches(Mutant::EntriesAwaitPolicies, || {
        let mut cluster = with_index(0..1);
        cluster.set_policies(Policies::default());
        cluster.restart(A);
        cluster.advance(3);
        add(&mut cluster, 1..2);
        declare(&mut cluster, &[index()]);
        candidates(&mut cluster, 1) == Some(1)
    });
}

#[test]
fn a_wiped_node_counts_only_after_its_refill() {
    assert_catches(Mutant::FindCountsCatchingUp, || {
        let mut cluster = with_index(0..3);
        cluster.cut(A);
        cluster.replace_disk(A);
        cluster.advance(3);
        let before = candidates(&mut cluster, 0);
        cluster.heal();
        cluster.advance(15);
        (before, candidates(&mut cluster, 0)) == (None, Some(1))
    });
}

#[test]
fn replies_by_different_layouts_form_no_quorum() {
    wire::mutants::assert_catches(wire::mutants::Mutant::FindMixesLayouts, || {
        let mut cluster = with_index(0..1);
        let mut round = FindRound::default();
        let mut newer = ask(&mut cluster, B, 0);
        newer.basis.layout.epoch += 1;
        round.handle_reply(B, newer);
        round.handle_reply(A, ask(&mut cluster, A, 0)).is_none()
    });
}

#[test]
fn one_missing_or_damaged_entry_leads_to_a_new_build() {
    let mut cluster = with_index(0..100);
    let keys = |cluster: &StepCluster| {
        BTreeSet::from_iter(entries(cluster).into_iter().map(|(key, _)| key))
    };
    let intact = keys(&cluster);
    let entry = intact.first().unwrap();
    for (rebuilds, value) in (1..).zip([None, Some(&b"damaged"[..])]) {
        cluster.store(A, Table::Meta, entry, value);
        cluster.store(A, Table::Meta, &entry[..24], Some(b""));
        cluster.advance(65);
        assert_eq!(keys(&cluster), intact);
        assert_eq!(cluster.manager(A).index_rebuilds(), rebuilds);
    }
    declare(&mut cluster, &[]);
    cluster.advance(2);
    assert!(entries(&cluster).is_empty());
}

#[test]
fn writes_during_a_sweep_are_not_taken_for_damage() {
    let mut cluster = with_index(100..700);
    for number in 0..10 {
        cluster.scrub(A);
        add(&mut cluster, number..number + 1);
        add(&mut cluster, 700 + number..701 + number);
        cluster.advance_in_steps(10, 50);
    }
    assert_eq!(
        (entries(&cluster).len(), cluster.manager(A).index_rebuilds()),
        (620, 0)
    );
}

#[test]
fn a_find_reads_no_more_in_an_index_of_ten_times_the_size() {
    let [small, large] = [30, 300].map(|size| {
        let mut cluster = with_index(0..size);
        cluster.take_costs();
        assert_eq!(candidates(&mut cluster, 7), Some(1));
        cluster.take_costs().rows_read
    });
    assert_eq!(small, large);
}
