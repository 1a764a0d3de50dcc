//! A find that ends returns every acknowledged value that no write may have replaced, nothing that
//! an acknowledged write has removed, and no hit twice. Only requests and answers are compared. A
//! find within a partition key returns no other key, and orders equal terms by their sort keys. The
//! same holds for the absence of a register, and for the elements that a filter asks for.
//!
//! At rest, the index entries of each node equal its rows, and no node has had to rebuild an index.

use std::collections::{BTreeMap, BTreeSet};

use super::{Observation, RestingNode};
use crate::sim::finds::{BUCKET, DocumentChange, DocumentWrite, Find, indexes, stored};
use crate::sim::ledger::Ledger;
use crate::sim::queue::{Instant, MS};
use common::gate::Gate;
use crdt::kinds::Leaf;
use protocol::field_index::all_entries;
use protocol::storage::{SourceError, Stage, Table, decode_keyed};
use protocol::time::Time;
use wire::{Candidate, Key, Kind, Lacking};

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match *observation {
        Observation::Found {
            find,
            writes,
            durable_since,
        } => {
            let history = History {
                find,
                writes,
                durable_since,
                has_wrong_clocks: ledger.plan.has_wrong_clocks(),
            };
            history.check_hits()
        }
        Observation::Converged(nodes) => nodes.iter().try_for_each(|resting| {
            let rebuilds = resting.manager.statistics(Time::default()).index_rebuilds;
            match (
                differing_entries(resting).map_err(|error| error.to_string())?,
                rebuilds,
            ) {
                (0, 0) => Ok(()),
                (entries, _) => Err(format!(
                    "node {} has {entries} wrong index entries, after {rebuilds} rebuilds",
                    resting.node
                )),
            }
        }),
        _ => Ok(()),
    }
}

/// Whether something held during a find, as far as the answers to the writes tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Held {
    Never,
    Perhaps,
    Always,
}

struct History<'a> {
    find: &'a Find,
    writes: &'a [DocumentWrite],
    durable_since: Instant,
    has_wrong_clocks: bool,
}

impl History<'_> {
    fn check_hits(&self) -> Result<(), String> {
        let find = self.find;
        let within = find.request.partition_key();
        let mut places = BTreeMap::new();
        let keys = BTreeSet::from_iter(self.writes.iter().map(|write| &write.key));
        let is_searched = |key: &&Key| within.is_none_or(|it| it == &key.partition[..]);
        for key in keys.into_iter().filter(is_searched) {
            let passes = (find.filter.clone()).map_or(Held::Always, |values| {
                self.has(key, Kind::Set, |value| values.contains(&value))
            });
            for (term, held) in self.terms(key) {
                let is_its = |hit: &&Candidate| hit.key == *key && hit.position.starts_with(&term);
                let hits = Vec::from_iter(find.hits.iter().filter(is_its));
                match held.min(passes) {
                    Held::Always if hits.is_empty() => {
                        let (began, lacking) = (find.began, &find.request.lacking);
                        return Err(format!(
                            "a find from {began} us has missed {key} ({lacking:?})"
                        ));
                    }
                    Held::Never => {}
                    _ => {
                        places.extend(hits.into_iter().map(|hit| (hit, (term.clone(), &key.sort))))
                    }
                }
            }
        }
        let is_before = |one: &Candidate, next: &Candidate| {
            let order = match within {
                Some(_) => places.get(one).cmp(&places.get(next)),
                None => one.cmp(next),
            };
            match find.request.is_descending() {
                true => order.is_gt(),
                false => order.is_lt(),
            }
        };
        match find.hits.iter().find(|hit| !places.contains_key(hit)) {
            Some(hit) => Err(format!(
                "a find from {} us in {:?} has returned {hit:?}",
                find.began, find.wanted
            )),
            None if find.hits.is_sorted_by(is_before) => Ok(()),
            None => Err(format!(
                "the hits {:?} are repeated or out of order",
                find.hits
            )),
        }
    }

    /// Returns the wanted terms, each with whether a document matched there.
    fn terms(&self, key: &Key) -> Vec<(Vec<u8>, Held)> {
        let find = self.find;
        if find.request.lacking == Some(Lacking::Only) {
            return vec![(Vec::new(), self.lacks_register(key))];
        }
        let of_value = |&wanted: &u64| {
            let term = find.index.term(&stored(find.kind, wanted));
            let mut held = self.has(key, find.kind, |value| value == wanted);
            if find.default == Some(wanted) {
                held = held.max(self.lacks_register(key));
            }
            (term.expect("values are numbers"), held)
        };
        find.wanted.iter().map(of_value).collect()
    }

    fn lacks_register(&self, key: &Key) -> Held {
        let puts = self.puts(key, Kind::Register);
        let lacks = match puts
            .map(|(put, value)| self.is_stored(put, Kind::Register, value))
            .max()
        {
            Some(Held::Always) => Held::Never,
            None | Some(Held::Never) if !self.find.omits_lacking => Held::Always,
            _ => Held::Perhaps,
        };
        lacks.min(self.has(key, Kind::Set, |_| true))
    }

    /// Returns whether a field showed a wanted value.
    fn has(&self, key: &Key, kind: Kind, is_wanted: impl Fn(u64) -> bool) -> Held {
        let is_shown = |(put, value): (&DocumentWrite, u64)| {
            // Timestamps decide between two assignments.
            let is_beaten =
                |other| !self.has_wrong_clocks && self.precedes(other, put.began - 2 * MS);
            let mut rivals = self.puts(key, kind).filter(|&(_, other)| other != value);
            match kind == Kind::Set || rivals.all(|(other, _)| is_beaten(other)) {
                true => self.is_stored(put, kind, value),
                false => self.is_stored(put, kind, value).min(Held::Perhaps),
            }
        };
        let puts = self.puts(key, kind).filter(|&(_, value)| is_wanted(value));
        puts.map(is_shown).max().unwrap_or(Held::Never)
    }

    /// Returns whether a put had taken effect, and no removal had undone the put.
    fn is_stored(&self, put: &DocumentWrite, kind: Kind, value: u64) -> Held {
        let removes = |other: &&DocumentWrite| match other.change {
            Some(DocumentChange::Delete) => true,
            Some(DocumentChange::RemoveElement(removed)) => kind == Kind::Set && removed == value,
            Some(DocumentChange::RemoveRegister) => kind == Kind::Register,
            Some(DocumentChange::Put(..)) | None => false,
        };
        let removals = || {
            self.writes
                .iter()
                .filter(|it| it.key == put.key)
                .filter(removes)
        };
        let began = self.find.began;
        if removals().any(|it| self.precedes(put, it.began) && self.precedes(it, began)) {
            Held::Never
        } else if self.precedes(put, began) && removals().all(|it| self.precedes(it, put.began)) {
            Held::Always
        } else {
            Held::Perhaps
        }
    }

    fn puts(&self, key: &Key, kind: Kind) -> impl Iterator<Item = (&DocumentWrite, u64)> {
        self.writes
            .iter()
            .filter_map(move |write| match write.change? {
                DocumentChange::Put(of, value) if of == kind && write.key == *key => {
                    Some((write, value))
                }
                _ => None,
            })
    }

    fn precedes(&self, write: &DocumentWrite, time: Instant) -> bool {
        write.began > self.durable_since && write.acknowledged.is_some_and(|at| at < time)
    }
}

/// Counts the index entries that are missing or surplus, without using the node's indexing code.
fn differing_entries(resting: &RestingNode<'_>) -> Result<usize, SourceError> {
    let Some(bucket) = resting.state.buckets.of_name(BUCKET) else {
        return Ok(0);
    };
    let store = Stage::new(resting.source);
    let mut declared = Vec::from(indexes());
    declared.retain(|(_, index)| bucket.index_definitions().any(|known| known == *index));
    let mut wanted = BTreeSet::new();
    let mut has_register: BTreeMap<Vec<u8>, bool> = BTreeMap::new();
    for (key, stored) in store.range(Table::Data, &[0], &[u8::MAX], usize::MAX)? {
        let keyed = decode_keyed(&key, &stored)?;
        let kind = match keyed.key.leaf() {
            Leaf::Register => Kind::Register,
            Leaf::Element => Kind::Set,
            _ => continue,
        };
        let is_of_bucket = keyed.key.bucket() == Some(bucket.storage_id());
        if is_of_bucket && !keyed.row.versions().is_empty() {
            let document = keyed.key.prefix().as_bytes().to_vec();
            *has_register.entry(document).or_default() |= kind == Kind::Register;
        }
        for (_, index) in declared
            .iter()
            .filter(|(indexed, _)| is_of_bucket && *indexed == kind)
        {
            // A register has no part, and an element has no body.
            let values = keyed
                .row
                .versions()
                .values()
                .map(|version| [keyed.key.part(), &version.body].concat());
            let prefix = index.entry_prefix(&keyed.key.prefix().keys().0);
            let terms = values.filter_map(|value| index.term(&value));
            wanted.extend(terms.map(|term| [&prefix[..], &term, &key].concat()));
        }
    }
    let (from, to) = all_entries();
    let entries = store.range(Table::Meta, &from, &to, usize::MAX)?;
    let (mut found, mut listed) = (BTreeSet::new(), BTreeMap::<_, Vec<bool>>::new());
    for (entry, value) in &entries {
        let position = &entry[from.len() + size_of::<u128>()..];
        match position.strip_prefix(LACKING) {
            Some(document) => {
                let awaits_events = value[AWAITED_AT..].iter().any(|&byte| byte != 0);
                listed.entry(document).or_default().push(awaits_events);
            }
            None => drop(found.insert(position.to_vec())),
        }
    }
    let has_lists = resting.state.gate.format >= Gate::LACKING;
    let has_list = |kind| has_lists && declared.iter().any(|(indexed, _)| *indexed == kind);
    let mut differing = wanted.symmetric_difference(&found).count();
    // The set is no register, so its list has every document.
    for (document, has_register) in &has_register {
        let lists = usize::from(has_list(Kind::Set))
            + usize::from(has_list(Kind::Register) && !has_register);
        let entries = listed.remove(&document[..]).unwrap_or_default();
        let lasting = entries.iter().filter(|&&awaits| !awaits).count();
        differing += usize::from(!(lasting..=entries.len()).contains(&lists));
    }
    Ok(differing + listed.values().flatten().filter(|&&awaits| !awaits).count())
}

/// The term of an entry in a list of lacking documents.
const LACKING: &[u8] = &[0, 1];
/// Such an entry begins with a build number and a flag.
const AWAITED_AT: usize = 9;
