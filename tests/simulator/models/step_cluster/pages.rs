//! Pages read only the rows of their keys, and show what gets show, also while the owners differ.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use protocol::cluster::{BucketProperties, BucketStamp};
use protocol::mutants::{Mutant, assert_catches};
use ring::{NodeId, ReplicaCount};
use simulator::step_cluster::StepCluster;
use wire::{
    ContentsRequest, Edit, EntriesRequest, EntriesResponse, EntryForm, Expiry, Held, Key,
    KeyExpiry, KeysRequest, Kind, ListedKey, MAX_VALUE, Mutation, OperationId, Page, Part,
    ReadRequest, ReadResponse, Request, Response, ScanRequest, Scope, State, WriteItem,
    WriteRequest,
};

/// Three owners of two buckets of maps. The keys of the first expire as a whole.
struct Owners {
    cluster: StepCluster,
    sequence: u64,
}

impl Owners {
    fn new() -> Self {
        let mut cluster = StepCluster::serving(|state| {
            for (name, key_expiry) in [(MAPS, Some(KeyExpiry::Fixed)), (OTHER, None)] {
                let mut properties = BucketProperties::new(Kind::Map, ReplicaCount::DEFAULT);
                properties.defaults.key_expiry = key_expiry;
                let stamp = BucketStamp {
                    wall_ms: 0,
                    node: NodeId(1),
                };
                state.buckets.create(name, properties, stamp).unwrap();
            }
        });
        cluster.advance(3);
        Self {
            cluster,
            sequence: 0,
        }
    }

    fn write(&mut self, at: u64, (bucket, key): (&str, &Key), edits: Vec<Edit>) -> Response {
        self.sequence += 1;
        let write = WriteRequest {
            bucket: bucket.to_owned(),
            partition: key.partition.clone(),
            items: vec![WriteItem {
                sort: key.sort.clone(),
                edits,
                context: ByteBuf::new(),
                only_if_current: false,
                fingerprint: None,
                excerpt: Vec::new(),
                requirements: Vec::new(),
            }],
            operation: OperationId {
                client: (0, 1),
                sequence: self.sequence,
            },
            age_ms: 0,
            ttl_ms: None,
            w: Some(1),
            durability: None,
            return_value: false,
            timeout_ms: 5_000,
            sloppy: None,
            pw: None,
            scope: Scope::Local,
            finished: None,
        };
        self.cluster.request(NodeId(at), &Request::Write(write))
    }

    fn change(&mut self, key: &Key, edits: Vec<Edit>) {
        let response = self.write(1, (MAPS, key), edits);
        assert!(matches!(response, Response::Written(_)), "{response:?}");
    }

    fn read(&mut self, at: u64, key: &Key, part: Part) -> ReadResponse {
        let read = ReadRequest {
            bucket: MAPS.to_owned(),
            key: key.clone(),
            path: Vec::new(),
            kind: Kind::Map,
            part,
            r: None,
            local: false,
            timeout_ms: 5_000,
            pr: None,
            monotonic: false,
            scope: Scope::Local,
            precedes_removal: false,
            durability: None,
        };
        match self.cluster.request(NodeId(at), &Request::Read(read)) {
            Response::Read(read) => read,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the sort keys of a page of the partition key `p`, and its cursor.
    fn scan(&mut self, at: u64, page: Page) -> (Vec<ByteBuf>, Option<ByteBuf>) {
        let scan = ScanRequest {
            bucket: MAPS.to_owned(),
            kind: Kind::Map,
            partition: ByteBuf::from("p"),
            page,
            r: None,
            timeout_ms: 5_000,
            scope: Scope::Local,
            only_keys: false,
            filters: Vec::new(),
        };
        match self.cluster.request(NodeId(at), &Request::Scan(scan)) {
            Response::Scanned(page) => {
                (page.keys.into_iter().map(|it| it.sort).collect(), page.next)
            }
            other => panic!("{other:?}"),
        }
    }

    fn page(
        &mut self,
        at: u64,
        form: EntryForm,
        limit: u32,
        cursor: Option<ByteBuf>,
    ) -> EntriesResponse {
        let request = Request::Entries(EntriesRequest {
            keys: listing(cursor),
            kind: Kind::Map,
            form,
            limit,
            filters: Vec::new(),
        });
        match self.cluster.request(NodeId(at), &request) {
            Response::Entries(page) => page,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the keys of all pages.
    fn all(&mut self, at: u64, form: EntryForm, limit: u32) -> BTreeMap<Key, Held> {
        let (mut all, mut cursor) = (BTreeMap::new(), None);
        loop {
            let page = self.page(at, form, limit, cursor);
            assert!(page.entries.len() <= limit as usize);
            for ListedKey { key, held } in page.entries {
                assert!(all.insert(key, held).is_none(), "a key is listed twice");
            }
            cursor = page.next;
            if cursor.is_none() {
                return all;
            }
        }
    }
}

fn listing(cursor: Option<ByteBuf>) -> KeysRequest {
    KeysRequest {
        bucket: MAPS.to_owned(),
        ring_partition: 0,
        cursor,
        r: None,
        timeout_ms: 5_000,
        scope: Scope::Local,
    }
}

fn field(name: impl AsRef<[u8]>, kind: Kind, mutation: Mutation) -> Edit {
    Edit {
        path: vec![ByteBuf::from(name.as_ref())],
        kind,
        mutation,
    }
}

fn assign(name: impl AsRef<[u8]>, length: usize) -> Edit {
    field(name, Kind::Register, Mutation::Put(vec![7; length].into()))
}

fn elements(numbers: std::ops::Range<u16>) -> Edit {
    let all = numbers.map(|number| number.to_be_bytes().to_vec().into());
    field("set", Kind::Set, Mutation::Add(all.collect()))
}

fn delete() -> Vec<Edit> {
    vec![Edit::of_key(Kind::Map, Mutation::Delete)]
}

fn message(number: u8) -> Key {
    Key::new("p", [number])
}

fn first(limit: u32, reverse: bool) -> Page {
    Page {
        limit,
        reverse,
        ..Page::default()
    }
}

#[test]
fn a_short_page_of_keys_or_fields_reads_few_rows() {
    let mut owners = Owners::new();
    let wide = Key::from("wide");
    for number in 0..100 {
        owners.change(&message(number), vec![assign("a", 9), assign("b", 9)]);
        owners.change(&wide, vec![assign([b'f', number], 9)]);
    }
    for (reverse, number) in [(false, 0), (true, 99)] {
        owners.cluster.take_costs();
        let (keys, next) = owners.scan(1, first(1, reverse));
        assert_eq!(
            (keys, next),
            (vec![message(number).sort], Some(message(number).sort))
        );
        let of_keys = owners.cluster.take_costs().rows_read;
        let page = owners.read(1, &wide, Part::Page(first(1, reverse)));
        assert!(page.next.is_some());
        assert!(
            matches!(page.state, State::Map(all) if all.len() == 1 && all[0].name[1] == number)
        );
        let of_fields = owners.cluster.take_costs().rows_read;
        assert!(
            (1..30).contains(&of_keys) && (1..30).contains(&of_fields),
            "{of_keys}, {of_fields}"
        );
    }
}

#[test]
fn a_page_that_deletes_or_expiry_have_emptied_has_a_cursor() {
    let mut owners = Owners::new();
    for number in 0..5 {
        let mut edits = vec![assign("a", 9), assign("b", 9)];
        edits.extend((number % 2 == 1).then(|| Edit::of_expiry(Expiry::After(10))));
        owners.change(&message(number), edits);
    }
    owners.cluster.cut(NodeId(3));
    owners.change(&message(0), delete());
    owners.change(&message(4), delete());
    owners.cluster.advance_in_steps(1, 20);
    owners.cluster.reconnect(NodeId(3));
    // The third owner stops behind a key that the others have deleted.
    for (reverse, skipped) in [(false, [0, 1]), (true, [4, 3])] {
        let mut page = first(1, reverse);
        for number in skipped {
            let (keys, next) = owners.scan(3, page.clone());
            assert_eq!((keys, &next), (Vec::new(), &Some(message(number).sort)));
            page.cursor = next;
        }
        assert_eq!(owners.scan(3, page).0, [message(2).sort]);
    }
    let page = owners.page(3, EntryForm::Contents, 1, None);
    assert!(page.entries.is_empty() && page.next.is_some(), "{page:?}");
    let all = owners.all(3, EntryForm::Contents, 1);
    assert!(all.keys().eq([&message(2)]), "{all:?}");
}

#[test]
fn pages_show_what_single_reads_show_while_an_owner_lags() {
    for seed in 0..12 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut owners = Owners::new();
        let keys = Vec::from_iter((0..12).map(|at| Key::new([b'k', at / 3], [at])));
        for step in 0..80 {
            if step == 50 {
                owners.cluster.cut(NodeId(3));
            }
            let name = [b'f', random.u8(..3)];
            let edits = match random.u8(..6) {
                0 => delete(),
                1 => vec![field(name, Kind::Counter, Mutation::Increment(2))],
                2 => vec![elements(random.u16(..4)..6)],
                3 => vec![assign(name, 5), Edit::of_expiry(Expiry::After(1))],
                _ => vec![assign(name, [5, 5_000][random.usize(..2)])],
            };
            let bucket = [MAPS, MAPS, OTHER][random.usize(..3)];
            owners.write(random.u64(1..3), (bucket, &keys[random.usize(..12)]), edits);
        }
        owners.cluster.advance_in_steps(1, 5);
        owners.cluster.reconnect(NodeId(3));
        let (at, limit) = (random.u64(2..4), random.u32(1..6));
        let mut states = owners.all(at, EntryForm::State, limit);
        let mut contents = owners.all(at, EntryForm::Contents, limit);
        assert!(
            owners
                .all(at, EntryForm::Outline, limit)
                .keys()
                .eq(states.keys())
        );
        for key in &keys {
            let read = owners.read(1, key, Part::Whole);
            match states.remove(key) {
                Some(Held::State(listed)) => {
                    let fingerprints = [&listed, &read].map(|it| wire::fingerprint_in(&it.context));
                    assert_eq!(
                        (listed.state, fingerprints[0]),
                        (read.state, fingerprints[1])
                    );
                }
                other => assert_eq!((other, read.state), (None, State::Map(Vec::new()))),
            }
            let request = Request::Contents(ContentsRequest {
                bucket: MAPS.to_owned(),
                kind: Kind::Map,
                key: key.clone(),
                cursor: None,
                r: None,
                timeout_ms: 5_000,
                scope: Scope::Local,
            });
            let Response::Contents(read) = owners.cluster.request(NodeId(1), &request) else {
                panic!("the contents of {key} cannot be read");
            };
            let read = Some(read.contents).filter(|all| !all.is_empty());
            assert_eq!(
                contents.remove(key),
                read.map(Held::Contents),
                "seed {seed}"
            );
        }
        assert!(
            states.is_empty() && contents.is_empty(),
            "keys of another bucket"
        );
    }
}

#[test]
fn clocks_suffice_for_a_page_only_if_they_have_all_of_its_versions() {
    assert_catches(Mutant::ClocksHideUnconfirmed, || {
        let mut owners = Owners::new();
        for number in 0..50 {
            owners.change(&message(number), vec![assign("a", 1_000)]);
        }
        owners.cluster.take_costs();
        assert_eq!(owners.all(1, EntryForm::State, 100).len(), 50);
        assert!(owners.cluster.take_costs().bytes_sent < 1_000);

        // Only the first owner gets this write. A second owner must have it before it is shown.
        owners.cluster.cut_link(NodeId(1), NodeId(2));
        owners.cluster.cut_link(NodeId(1), NodeId(3));
        owners.write(1, (MAPS, &message(50)), vec![assign("a", 1)]);
        owners.cluster.advance_in_steps(1, 100);
        owners.cluster.heal();
        let rows = |owners: &Owners| [2, 3].map(|at| owners.cluster.user_rows(NodeId(at)).len());
        let before = rows(&owners);
        assert_eq!(owners.all(1, EntryForm::State, 100).len(), 51);
        rows(&owners) != before
    });
}

#[test]
fn a_page_is_small_and_only_names_a_key_that_exceeds_it() {
    let mut owners = Owners::new();
    for number in 0..4 {
        owners.change(&message(number), vec![assign("a", MAX_VALUE)]);
    }
    owners.change(&message(4), vec![assign("a", MAX_VALUE), assign("b", 1)]);
    for thousand in 0..5 {
        owners.change(
            &message(5),
            vec![elements(thousand * 1_000..(thousand + 1) * 1_000)],
        );
    }
    owners.change(&message(6), vec![assign("a", 1)]);
    assert_eq!(owners.page(1, EntryForm::State, 100, None).entries.len(), 1);
    let all = owners.all(1, EntryForm::Contents, 100);
    let unread = Vec::from_iter(all.values().map(|held| *held == Held::Unread));
    assert_eq!(unread, [false, false, false, false, true, true, false]);
    let outlines = owners.all(1, EntryForm::Outline, 100);
    assert!(outlines.len() == 7 && wire::encode_own(&outlines).len() < 1_000);
}

#[test]
fn pages_and_listings_continue_each_other() {
    let mut owners = Owners::new();
    for number in 0..3 {
        owners.change(
            &message(number),
            vec![assign("a", MAX_VALUE), assign("b", 1)],
        );
    }
    let page = owners.page(1, EntryForm::Outline, 9, None);
    let request = Request::Keys(listing(page.next));
    let Response::Keys(listed) = owners.cluster.request(NodeId(1), &request) else {
        panic!("the listing has failed");
    };
    let rest = owners.page(1, EntryForm::Outline, 9, listed.next);
    let keys = [&page.entries[0].key, &listed.keys[0], &rest.entries[0].key];
    assert_eq!(keys, [&message(0), &message(1), &message(2)]);
}

const MAPS: &str = "maps";
const OTHER: &str = "other";
