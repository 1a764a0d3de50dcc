//! Excerpts of a map agree with reads of all of it, also while its owners differ.

use std::collections::{BTreeMap, BTreeSet};

use serde_bytes::ByteBuf;

use protocol::cluster::{BucketProperties, BucketStamp};
use ring::{NodeId, ReplicaCount};
use simulator::step_cluster::StepCluster;
use wire::{
    Edit, Expiry, FailureKind, Key, KeyExpiry, Kind, Mutation, OperationId, Part, Pick,
    ReadRequest, ReadResponse, Request, Requirement, Response, Scope, State, WriteItem,
    WriteRequest, fingerprint_in,
};

/// Three owners of one map, whose field `h` is a map.
pub(super) struct Map {
    pub(super) cluster: StepCluster,
    sequence: u64,
}

impl Map {
    pub(super) fn new() -> Self {
        let mut cluster = StepCluster::serving(|state| {
            let mut properties = BucketProperties::new(Kind::Map, ReplicaCount::DEFAULT);
            properties.defaults.key_expiry = Some(KeyExpiry::Fixed);
            let stamp = BucketStamp {
                wall_ms: 0,
                node: NodeId(1),
            };
            state.buckets.create("maps", properties, stamp).unwrap();
        });
        cluster.advance(3);
        Self {
            cluster,
            sequence: 0,
        }
    }

    pub(super) fn write(&mut self, at: u64, item: WriteItem) -> Result<(), FailureKind> {
        self.write_with(at, item, |_| ())
    }

    pub(super) fn write_with(
        &mut self,
        at: u64,
        item: WriteItem,
        set_options: impl FnOnce(&mut WriteRequest),
    ) -> Result<(), FailureKind> {
        self.sequence += 1;
        let mut write = WriteRequest {
            bucket: "maps".to_owned(),
            partition: name("k"),
            items: vec![item],
            operation: OperationId {
                client: (0, 1),
                sequence: self.sequence,
            },
            age_ms: 0,
            ttl_ms: None,
            w: None,
            durability: None,
            return_value: false,
            timeout_ms: 5_000,
            sloppy: None,
            pw: None,
            scope: Scope::Local,
            finished: None,
        };
        set_options(&mut write);
        match self.cluster.request(NodeId(at), &Request::Write(write)) {
            Response::Failed(failure) => Err(failure.kind),
            _ => Ok(()),
        }
    }

    fn change(&mut self, edits: impl IntoIterator<Item = Edit>) {
        self.write(1, item(edits)).unwrap();
    }

    pub(super) fn read(&mut self, at: u64, part: Part, monotonic: bool) -> ReadResponse {
        self.read_with(at, |read| (read.part, read.monotonic) = (part, monotonic))
    }

    pub(super) fn read_with(
        &mut self,
        at: u64,
        set_options: impl FnOnce(&mut ReadRequest),
    ) -> ReadResponse {
        let mut read = ReadRequest {
            bucket: "maps".to_owned(),
            key: Key::from("k"),
            path: Vec::new(),
            kind: Kind::Map,
            part: Part::Whole,
            r: None,
            local: false,
            timeout_ms: 5_000,
            pr: None,
            monotonic: false,
            scope: Scope::Local,
            precedes_removal: false,
            durability: None,
        };
        set_options(&mut read);
        match self.cluster.request(NodeId(at), &Request::Read(read)) {
            Response::Read(read) => read,
            other => panic!("{other:?}"),
        }
    }

    /// Returns a write that depends on what the excerpt of a field shows now.
    fn conditional(&mut self, field: u32) -> WriteItem {
        let read = self.read(1, Part::Excerpt(picks(field)), true);
        WriteItem {
            only_if_current: true,
            fingerprint: Some(fingerprint_in(&read.context).unwrap()),
            excerpt: picks(field),
            ..item([edit(&["other"], Kind::Counter, Mutation::Increment(1))])
        }
    }

    fn require(&mut self, requirement: Requirement) -> Result<(), FailureKind> {
        let requirements = vec![requirement];
        let write = WriteItem {
            requirements,
            ..item([Edit::of_expiry(Expiry::Never)])
        };
        self.write(1, write)
    }
}

pub(super) fn name(text: &str) -> ByteBuf {
    ByteBuf::from(text)
}

pub(super) fn edit(path: &[&str], kind: Kind, mutation: Mutation) -> Edit {
    let path = path.iter().map(|text| name(text)).collect();
    Edit {
        path,
        kind,
        mutation,
    }
}

pub(super) fn item(edits: impl IntoIterator<Item = Edit>) -> WriteItem {
    WriteItem {
        sort: ByteBuf::new(),
        edits: edits.into_iter().collect(),
        context: ByteBuf::new(),
        only_if_current: false,
        fingerprint: None,
        excerpt: Vec::new(),
        requirements: Vec::new(),
    }
}

fn assign(field: u32) -> Edit {
    edit(
        &["h", &field.to_string()],
        Kind::Register,
        Mutation::Put(name("7")),
    )
}

fn remove(field: u32) -> Edit {
    edit(&["h", &field.to_string()], Kind::Register, Mutation::Delete)
}

fn picks(field: u32) -> Vec<Pick> {
    let named = Pick::Field(vec![name("h"), name(&field.to_string())]);
    vec![named, Pick::AnyOther(vec![name("h")])]
}

/// Returns whether `h` shows a field, and whether it shows others.
fn summary(read: &ReadResponse, field: u32) -> (bool, bool) {
    let fields = |state: &State| match state {
        State::Map(fields) => fields.clone(),
        other => panic!("{other:?}"),
    };
    let hash = fields(&read.state)
        .into_iter()
        .find(|it| it.name == name("h"));
    let all = hash.map_or_else(Vec::new, |hash| fields(&hash.state));
    let is_named = |it: &wire::Field| it.name == name(&field.to_string());
    (all.iter().any(is_named), !all.iter().all(is_named))
}

#[test]
fn an_excerpt_is_right_or_says_that_it_cannot_tell() {
    let (mut certain, mut uncertain) = (0, 0);
    for seed in 0..40 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut map = Map::new();
        map.change((0..8).map(assign));
        map.cluster.cut(NodeId(3));
        for _ in 0..random.u32(..14) {
            map.change([match random.u32(..16) {
                0 => Edit::of_key(Kind::Map, Mutation::Delete),
                1..3 => assign(random.u32(..8)),
                _ => remove(random.u32(..5)),
            }]);
        }
        map.cluster.reconnect(NodeId(3));
        let field = random.u32(..8);
        let excerpt = map.read(3, Part::Excerpt(picks(field)), random.bool());
        let whole = map.read(1, Part::Whole, false);
        if excerpt.context.is_empty() {
            uncertain += 1;
            continue;
        }
        certain += 1;
        assert_eq!(summary(&excerpt, field), summary(&whole, field), "{seed}");
        let write = WriteItem {
            fingerprint: fingerprint_in(&excerpt.context),
            ..map.conditional(field)
        };
        assert_eq!(map.write(2, write), Ok(()), "{seed}");
    }
    assert!(certain > 5 && uncertain > 0, "{certain} and {uncertain}");
}

fn ends(first: u32, last: u32) -> Pick {
    let path = vec![name("h")];
    Pick::Ends { path, first, last }
}

fn counts() -> [Pick; 2] {
    ["h", "c"].map(|map| Pick::Count(vec![name(map)]))
}

fn field_of<'a>(read: &'a ReadResponse, wanted: &str) -> Option<&'a State> {
    let State::Map(fields) = &read.state else {
        panic!("{read:?}");
    };
    let field = fields.iter().find(|it| it.name == name(wanted));
    field.map(|field| &field.state)
}

fn entries_of(read: &ReadResponse, map: &str) -> Vec<wire::Field> {
    match field_of(read, map) {
        Some(State::Map(entries)) => entries.clone(),
        _ => Vec::new(),
    }
}

/// Draws a change of the registers in `h`, or of the counters in `c`, which have the same names.
fn draw_change(random: &mut fastrand::Rng) -> Edit {
    let field = [random.u32(10..14), random.u32(26..34), random.u32(10..34)][random.usize(..3)];
    let counter = |mutation| edit(&["c", &field.to_string()], Kind::Counter, mutation);
    match random.u32(..24) {
        0 => Edit::of_key(Kind::Map, Mutation::Delete),
        1 => Edit::of_expiry(Expiry::After(random.u64(1..4) * 20_000)),
        2..6 => counter(Mutation::Increment(1)),
        6..9 => counter(Mutation::Delete),
        9..14 => assign(field),
        _ => remove(field),
    }
}

#[test]
fn ends_and_counts_are_right_or_say_that_they_cannot_tell() {
    let mut outcomes = BTreeMap::<_, u32>::new();
    for seed in 0..120 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut map = Map::new();
        map.change((12..random.u32(13..32)).map(assign));
        let changes = random.u32(..20);
        let cut_at = random.u32(..changes + 6);
        for number in 0..changes {
            if number == cut_at {
                map.cluster.cut(NodeId(3));
            }
            map.change([draw_change(&mut random)]);
        }
        map.cluster.reconnect(NodeId(3));
        let (first, last, is_counted) = (random.u32(..4), random.u32(..4), random.bool());
        let mut picks = vec![ends(first, last), Pick::AnyOther(vec![name("c")])];
        picks.extend(counts().into_iter().filter(|_| is_counted));
        let excerpt = map.read(3, Part::Excerpt(picks), random.bool());
        let is_certain = !excerpt.context.is_empty();
        *outcomes.entry((is_counted, is_certain)).or_default() += 1;
        if !is_certain {
            continue;
        }
        let whole = map.read(1, Part::Whole, false);
        let mut expected = entries_of(&whole, "h");
        let all = expected.iter().cloned().chain(entries_of(&whole, "c"));
        let names = BTreeSet::from_iter(all.map(|entry| entry.name));
        let end = expected.len().saturating_sub(last as usize);
        expected.drain(end.min(first as usize)..end);
        assert_eq!(entries_of(&excerpt, "h"), expected, "{seed}");
        let count = State::Counter(names.len().try_into().unwrap());
        let count = is_counted.then_some(&count);
        assert_eq!(field_of(&excerpt, ""), count, "{seed}");
        if is_counted {
            let [own, expected] = [excerpt, whole].map(|read| fingerprint_in(&read.context));
            assert_eq!(own, expected, "{seed}");
        }
    }
    assert_eq!(outcomes.len(), 4, "{outcomes:?}");
}

#[test]
fn ranks_are_right_or_say_that_they_cannot_tell() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..60 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut map = Map::new();
        let cut_at = random.u32(..40);
        for number in 0..20 {
            if number == cut_at {
                map.cluster.cut(NodeId(3));
            }
            let field = random.u32(..12);
            let value = [
                &f64::from(random.i8(-3..3)).to_be_bytes()[..],
                &[random.u8(..)],
            ]
            .concat();
            map.change([match random.u32(..4) {
                0 => remove(field),
                _ => Edit {
                    mutation: Mutation::Put(value.into()),
                    ..assign(field)
                },
            }]);
        }
        map.cluster.reconnect(NodeId(3));
        let (path, lowest, highest) = (vec![name("h")], random.u32(..5), random.u32(..5));
        let picks = vec![Pick::Ranked {
            path,
            lowest,
            highest,
        }];
        let excerpt = map.read(3, Part::Excerpt(picks), random.bool());
        outcomes.insert(excerpt.context.is_empty());
        if excerpt.context.is_empty() {
            continue;
        }
        let entries = entries_of(&map.read(1, Part::Whole, false), "h").into_iter();
        let mut values = Vec::from_iter(entries.filter_map(|entry| match entry.state {
            State::Register(value) => value,
            _ => None,
        }));
        let score = |value: &[u8]| f64::from_be_bytes(*value.first_chunk().unwrap());
        values.sort_by(|a, b| score(a).total_cmp(&score(b)).then(a[8].cmp(&b[8])));
        let end = values.len().saturating_sub(highest as usize);
        values.drain(end.min(lowest as usize)..end);
        let State::Map(fields) = &excerpt.state else {
            panic!("{excerpt:?}");
        };
        assert_eq!(fields[1].state, State::Set(values), "{seed}");
    }
    assert_eq!(outcomes.len(), 2);
}

#[test]
fn a_count_leaves_out_expired_entries_and_no_write_may_pick_one() {
    let mut map = Map::new();
    let expiry = Edit::of_expiry(Expiry::After(2_000));
    map.change((0..30).map(assign).chain([expiry]));
    for expected in [30, 0] {
        let read = map.read(1, Part::Excerpt(counts().into()), true);
        assert_eq!(field_of(&read, ""), Some(&State::Counter(expected)));
        map.cluster.advance(3);
    }
    for excerpt in [counts().into(), vec![ends(1, 1)]] {
        let write = WriteItem {
            excerpt,
            ..map.conditional(1)
        };
        assert_eq!(map.write(1, write), Err(FailureKind::BadRequest));
    }
}

#[test]
fn a_condition_covers_its_field_the_end_of_the_key_and_whether_there_are_others() {
    let extend = Edit::of_expiry(Expiry::After(60_000));
    for (between, expected) in [
        (vec![assign(2), assign(9), remove(0)], Ok(())),
        (vec![assign(1)], Err(FailureKind::NotCurrent)),
        (vec![remove(1)], Err(FailureKind::NotCurrent)),
        (vec![remove(0), remove(2)], Err(FailureKind::NotCurrent)),
        (vec![extend], Err(FailureKind::NotCurrent)),
    ] {
        let mut map = Map::new();
        map.change((0..3).map(assign));
        let write = map.conditional(1);
        map.change(between.clone());
        assert_eq!(map.write(2, write), expected, "{between:?}");
    }
}

#[test]
fn an_excerpt_sends_as_little_of_a_large_map_as_of_a_small_one() {
    let [small, large] = [10, 900].map(|fields| {
        let mut map = Map::new();
        map.change((0..fields).map(assign));
        map.cluster.advance(3);
        map.cluster.take_bytes();
        let read = map.read(1, Part::Excerpt(picks(5)), true);
        assert_eq!(summary(&read, 5), (true, true));
        let picks = [ends(2, 1)].into_iter().chain(counts()).collect();
        let read = map.read(1, Part::Excerpt(picks), true);
        assert_eq!(entries_of(&read, "h").len(), 3);
        assert_eq!(field_of(&read, ""), Some(&State::Counter(fields.into())));
        map.cluster.take_bytes()
    });
    assert!(large < small + 200, "{small} and {large}");
}

#[test]
fn requirements_are_checked_where_the_map_is_written() {
    let mut map = Map::new();
    let field = |text| vec![name(text)];
    let unmet = Err(FailureKind::NotCurrent);
    let put = |text| edit(&["s"], Kind::Register, Mutation::Put(name(text)));
    for (text, expected) in [
        ("-12", Ok(())),
        ("012", unmet),
        ("tea", unmet),
        ("2305843009213693952", unmet),
    ] {
        map.change([put(text)]);
        assert_eq!(
            map.require(Requirement::SmallNumber(field("s"))),
            expected,
            "{text}"
        );
    }
    assert_eq!(map.require(Requirement::NotAlone(field("s"))), unmet);
    assert_eq!(map.require(Requirement::Missing(field("s"))), unmet);
    for (mutation, is_small, is_missing) in [
        (Mutation::Increment(5), Ok(()), unmet),
        (Mutation::Increment(1 << 61), unmet, unmet),
        (Mutation::Delete, Ok(()), Ok(())),
    ] {
        map.change([edit(&["n"], Kind::Counter, mutation)]);
        assert_eq!(map.require(Requirement::SmallNumber(field("n"))), is_small);
        assert_eq!(map.require(Requirement::Missing(field("n"))), is_missing);
        assert_eq!(
            map.require(Requirement::NotAlone(field("s"))).is_ok(),
            is_missing.is_err()
        );
    }
}

#[test]
fn the_size_of_a_key_includes_what_other_owners_have_added_since_it_was_counted() {
    let mut map = Map::new();
    let at_most = |rows| Requirement::AtMost {
        rows,
        bytes: u32::MAX,
    };
    map.change((0..100).map(assign));
    assert_eq!(map.require(at_most(110)), Ok(()));
    map.change((0..100).map(assign));
    assert_eq!(map.require(at_most(110)), Ok(()), "nothing is new");
    map.write(2, item((100..111).map(assign))).unwrap();
    assert_eq!(map.require(at_most(110)), Err(FailureKind::TooLarge));
}
