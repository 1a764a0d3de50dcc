//! The record of an operation, and its encoding.
//!
//! ```text
//!   u8 format = 2 | varint digest | u64 hlc | spans
//!   | varint increments | each: varint place, bytes row key, zigzag amount
//!   format 6: the same | varint taken back | each: dot
//!   | set of the dots of items and of increments in lifetimes | each: u64 row hash or lifetime id
//!   | set of the dots that were written over others | each: set of dots, not empty
//!   format 7: format 2 | varint decisions | each: u64 ballot, u8 applied, varint version
//!   format 8: format 6 | varint results | each: varint place, zigzag result
//! ```

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use crate::base::event::{Application, Effect, Event, decode_covers, decode_number};
use crate::base::keys::RowKey;
use crate::base::proposals::Decision;
use crate::mutants::mutant;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::rules::{Duplicates, RowLayout};
use crdt::window::WindowId as LifetimeId;
use crdt::{Applications, Clock, Dot, Hlc};

/// The known applications of an operation, and the details needed to make their effects count once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    /// A hash of the client's request, to detect an id that is reused for a different request.
    pub(crate) digest: u32,
    /// The earliest timestamp of any application.
    pub(crate) hlc: Hlc,
    /// The spans of dots under which the operation was applied.
    pub(crate) applied: Applications,
    /// The operation's increments, ordered by place. Every span has the same increments, since
    /// these depend only on the request.
    pub(crate) increments: Vec<Increment>,
    /// The counter's value right after each increment, by place.
    results: BTreeMap<u64, i64>,
    /// The duplicate increments of bounded counters that have been taken back.
    pub(crate) taken_back: BTreeSet<Dot>,
    /// Where each event wrote, in the cases where applications can differ:
    ///
    /// - For a list item, a hash of the row, which depends on the list as the client had read it.
    /// - For a maximum, minimum or sketch, also a hash of the row, which an application may skip.
    /// - For an increment of an expiring key, the id of the lifetime.
    items: BTreeMap<Dot, u64>,
    /// The versions of other operations that each application overwrote unseen
    /// ([`Event::covers`]), except those that are known to be gone anyway.
    covers: BTreeMap<Dot, DotSet>,
    /// What each proposal of a strong write has decided, in the order of their ballots.
    pub(crate) decisions: Vec<Decision>,
}

/// An increment of a plain or bounded counter within an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Increment {
    /// The offset of the increment's event within each span.
    pub(crate) place: u64,
    /// The counter row that was changed by the first application seen here.
    pub(crate) row: RowKey,
    /// Negative for a decrement or a spend.
    pub(crate) amount: i64,
}

impl Record {
    /// Creates the record of an event's operation. `None` if no client asked for the event.
    pub(crate) fn new(event: &Event) -> Option<Self> {
        let operation = event.operation?;
        let (first, last) = span_of(event, operation.effect);
        Some(Self {
            digest: operation.digest,
            hlc: event.hlc,
            applied: Applications::new(first, last),
            increments: Vec::new(),
            results: BTreeMap::new(),
            taken_back: BTreeSet::new(),
            items: BTreeMap::new(),
            covers: BTreeMap::new(),
            decisions: Vec::new(),
        })
    }

    /// Adds an event of the operation.
    pub(crate) fn enter(&mut self, event: &Event) {
        let Some(operation) = event.operation else {
            return;
        };
        let effect = operation.effect;
        let (first, last) = span_of(event, effect);
        self.applied.insert(first, last);
        self.hlc = self.hlc.min(event.hlc);
        match effect {
            Effect::Carried => {
                // Sketch events of an earlier release do not list the versions that the block
                // replaced, so such blocks are not treated as aliases (*no lost writes*).
                let is_known = event.row.leaf() != Leaf::Sketch || !event.covers.is_empty();
                let item = hash_of_item(&event.row).filter(|_| is_known);
                self.items.extend(item.map(|row| (event.dot, row)));
                if !event.covers.is_empty() {
                    self.narrow_covers(event.dot, &event.covers);
                }
            }
            Effect::Removal => {}
            Effect::Proposed(decision) => self.insert_decision(decision),
            Effect::Increment(amount) => {
                let lifetime = event.row.lifetime_of_share();
                self.items.extend(lifetime.map(|id| (event.dot, id.get())));
                let place = event.dot.counter - event.first;
                if let Some(result) = operation.result {
                    self.insert_result(place, result);
                }
                self.insert(Increment {
                    place,
                    row: event.row.clone(),
                    amount,
                });
            }
            Effect::TakenBack(application) => {
                self.taken_back.insert(application.dot);
            }
        }
    }

    fn insert(&mut self, increment: Increment) {
        let places = &self.increments;
        if let Err(at) = places.binary_search_by_key(&increment.place, |known| known.place) {
            self.increments.insert(at, increment);
        }
    }

    /// If two applications have different results, keeps the result closer to zero: some client
    /// must learn that its increment was the first.
    fn insert_result(&mut self, place: u64, result: i64) {
        let known = self.results.entry(place).or_insert(result);
        *known = std::cmp::min_by_key(*known, result, |&result| (result.unsigned_abs(), result));
    }

    /// Returns a share of each counter whose value after the operation is known, with that value.
    pub(crate) fn results(&self) -> impl Iterator<Item = (&RowKey, i64)> {
        let increments = self.increments.iter();
        increments
            .filter_map(|increment| Some((&increment.row, *self.results.get(&increment.place)?)))
    }

    fn insert_decision(&mut self, decision: Decision) {
        let known = &self.decisions;
        if let Err(at) = known.binary_search_by_key(&decision.ballot, |known| known.ballot) {
            self.decisions.insert(at, decision);
        }
    }

    /// Returns true if the operation was applied more than once. The proposals of a strong write
    /// are not duplicates, because at most one is chosen.
    pub(super) fn has_duplicates(&self) -> bool {
        self.applied.has_duplicates() && self.decisions.is_empty()
    }

    /// Returns true if `clock` has all events of at least one application.
    pub(crate) fn has_whole_application_in(&self, clock: &Clock) -> bool {
        mutant!(PartConfirmsRetry => return true);
        self.applied.spans().any(|(first, last)| {
            (first.counter..=last).all(|counter| clock.contains(Dot::new(first.actor, counter)))
        })
    }

    /// Merges another replica's record of the same operation.
    pub(crate) fn join(&mut self, other: Self) {
        self.applied.join(&other.applied);
        self.hlc = self.hlc.min(other.hlc);
        other.increments.into_iter().for_each(|i| self.insert(i));
        for (place, result) in other.results {
            self.insert_result(place, result);
        }
        self.taken_back.extend(other.taken_back);
        self.items.extend(other.items);
        for (dot, covers) in &other.covers {
            self.narrow_covers(*dot, covers);
        }
        for decision in other.decisions {
            self.insert_decision(decision);
        }
    }

    /// Returns the versions of other operations that the event `dot` overwrote without its client
    /// having seen them ([`Event::covers`]). May include `dot` itself.
    pub(super) fn covered_by(&self, dot: Dot) -> Option<&DotSet> {
        self.covers.get(&dot)
    }

    /// Notes that the event `dot` may be the only reason why the versions in `covers` are gone, and
    /// is not needed for any others.
    pub(super) fn narrow_covers(&mut self, dot: Dot, covers: &DotSet) {
        let known = self.covers.entry(dot).or_insert_with(|| covers.clone());
        if !covers.covers(known) {
            *known = known.intersection(covers);
            // An empty set has no encoding, and a missing entry would be filled again by a join.
            known.insert(dot);
        }
    }

    /// Returns the dots of all increments of plain counters, in all applications.
    pub(crate) fn dots_in_shares(&self) -> impl Iterator<Item = Dot> {
        let of_shares = self
            .increments
            .iter()
            .filter(|increment| increment.row.leaf() == Leaf::Share);
        of_shares.flat_map(|increment| self.applied.at_offset(increment.place))
    }

    /// Returns the key of the share that the application `dot` of `increment` changed.
    pub(crate) fn share_of(&self, increment: &Increment, dot: Dot) -> RowKey {
        let lifetime = self.items.get(&dot).copied().and_then(LifetimeId::new);
        increment.row.share_of(dot.actor).in_lifetime(lifetime)
    }

    /// Returns the aliases of the version `dot` in `row`, including `dot`. These are normally the
    /// dots at the same place of every span.
    ///
    /// A list item that another application inserted into another row is not an alias. Maxima,
    /// minima and sketches have no fixed place in a span, and are matched by row alone.
    pub(super) fn aliases_of(&self, dot: Dot, row: &RowKey) -> Vec<Dot> {
        if row.leaf().rules().duplicates == Duplicates::Idempotent {
            let hash = hash_of_item(row);
            let is_in_row = |dot: &Dot| self.items.get(dot).copied() == hash;
            let dots = self.items.keys().copied().filter(is_in_row);
            return dots.filter(|_| is_in_row(&dot)).collect();
        }
        let place = self.applied.offset_of(dot);
        let dots = place
            .into_iter()
            .flat_map(|place| self.applied.at_offset(place));
        dots.filter(|&dot| self.is_in_row(dot, row)).collect()
    }

    /// Returns true if the event `dot` wrote into `row`. Returns false for an item whose row is
    /// unknown: a repeated item does less harm than a missing item (*no lost writes*).
    fn is_in_row(&self, dot: Dot, row: &RowKey) -> bool {
        mutant!(AliasElsewhere => return true);
        let item = hash_of_item(row);
        item.is_none() || self.items.get(&dot).copied() == item
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        debug_assert!(
            self.increments.is_sorted_by(|a, b| a.place < b.place),
            "increments are ordered by place, or the record would not decode"
        );
        debug_assert!(
            self.decisions.is_sorted_by(|a, b| a.ballot < b.ballot),
            "decisions are ordered by ballot, or the record would not decode"
        );
        let mut encoder = Encoder::with_capacity(128);
        let format = match (self.decisions.is_empty(), self.has_more()) {
            (false, _) => FORMAT_STRONG,
            (true, _) if !self.results.is_empty() => FORMAT_RESULTS,
            (true, true) => FORMAT_MORE,
            (true, false) => FORMAT,
        };
        encoder.u8(format);
        encoder.varint(u64::from(self.digest));
        encoder.u64(self.hlc.to_bits());
        self.applied.encode(&mut encoder);
        encoder.varint(self.increments.len() as u64);
        for increment in &self.increments {
            encoder.varint(increment.place);
            encoder.bytes(increment.row.as_bytes());
            encoder.signed(i128::from(increment.amount));
        }
        if format == FORMAT_STRONG {
            encoder.varint(self.decisions.len() as u64);
            self.decisions
                .iter()
                .for_each(|decision| decision.encode(&mut encoder));
        } else if format != FORMAT {
            encoder.varint(self.taken_back.len() as u64);
            self.taken_back
                .iter()
                .for_each(|dot| dot.encode(&mut encoder));
            dots_of(&self.items).encode(&mut encoder);
            self.items.values().for_each(|&row| encoder.u64(row));
            dots_of(&self.covers).encode(&mut encoder);
            let covers = self.covers.values();
            covers.for_each(|covered| covered.encode(&mut encoder));
        }
        if format == FORMAT_RESULTS {
            encoder.varint(self.results.len() as u64);
            for (&place, &result) in &self.results {
                encoder.varint(place);
                encoder.signed(i128::from(result));
            }
        }
        encoder.finish()
    }

    fn has_more(&self) -> bool {
        !(self.taken_back.is_empty() && self.items.is_empty() && self.covers.is_empty())
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        let format = decoder.u8("record's format")?;
        match format {
            FORMAT | FORMAT_MORE | FORMAT_STRONG | FORMAT_RESULTS => {}
            found => {
                return Err(DecodeError::UnknownFormat {
                    field: "record",
                    found,
                });
            }
        }
        let invalid = |field| move |_wide| DecodeError::Invalid { field };
        let digest = decoder.varint("record's digest")?;
        let mut record = Self {
            digest: u32::try_from(digest).map_err(invalid("record's digest"))?,
            hlc: Hlc::from_bits(decoder.u64("record's stamp")?),
            applied: Applications::decode(&mut decoder)?,
            increments: Vec::new(),
            results: BTreeMap::new(),
            taken_back: BTreeSet::new(),
            items: BTreeMap::new(),
            covers: BTreeMap::new(),
            decisions: Vec::new(),
        };
        for _ in 0..decoder.count("record's increments")? {
            let place = decoder.varint("record's place")?;
            let row = RowKey::decode(decoder.bytes("record's row")?)?;
            let amount = decode_number(&mut decoder, "record's amount")?;
            if record
                .increments
                .last()
                .is_some_and(|last| last.place >= place)
            {
                return Err(DecodeError::Invalid {
                    field: "record's places",
                });
            }
            record.increments.push(Increment { place, row, amount });
        }
        if format == FORMAT_STRONG {
            record.decisions = decode_decisions(&mut decoder)?;
        } else if format != FORMAT {
            record.decode_more(format, &mut decoder)?;
        }
        decoder.finish()?;
        Ok(record)
    }

    fn decode_more(&mut self, format: u8, decoder: &mut Decoder<'_>) -> Result<(), DecodeError> {
        self.taken_back = decode_taken_back(decoder)?;
        for dot in DotSet::decode(decoder)?.iter() {
            self.items.insert(dot, decoder.u64("items")?);
        }
        for dot in DotSet::decode(decoder)?.iter() {
            self.covers.insert(dot, decode_covers(decoder)?);
        }
        if format == FORMAT_RESULTS {
            self.results = decode_results(decoder)?;
        } else if !self.has_more() {
            let field = "record's format";
            return Err(DecodeError::Invalid { field });
        }
        Ok(())
    }
}

/// Decodes a record and encodes it again, for the fuzz targets.
#[cfg(feature = "fixtures")]
pub fn reencode_record(bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
    Record::decode(bytes).map(|record| record.encode())
}

/// Returns the span of the application that an event belongs to, or takes back.
fn span_of(event: &Event, effect: Effect) -> (Dot, u64) {
    match effect {
        Effect::Carried | Effect::Increment(_) | Effect::Removal | Effect::Proposed(_) => {
            (Dot::new(event.dot.actor, event.first), event.last)
        }
        Effect::TakenBack(Application { dot, first, last }) => (Dot::new(dot.actor, first), last),
    }
}

fn decode_decisions(decoder: &mut Decoder<'_>) -> Result<Vec<Decision>, DecodeError> {
    let field = "record's decisions";
    let decisions = (0..decoder.count(field)?).map(|_| Decision::decode(decoder));
    let decisions: Vec<Decision> = decisions.collect::<Result<_, _>>()?;
    let is_canonical = !decisions.is_empty() && decisions.is_sorted_by(|a, b| a.ballot < b.ballot);
    is_canonical
        .then_some(decisions)
        .ok_or(DecodeError::Invalid { field })
}

fn decode_results(decoder: &mut Decoder<'_>) -> Result<BTreeMap<u64, i64>, DecodeError> {
    let field = "record's results";
    let results = (0..decoder.count(field)?)
        .map(|_| Ok((decoder.varint(field)?, decode_number(decoder, field)?)));
    let results: Vec<(u64, i64)> = results.collect::<Result<_, DecodeError>>()?;
    let is_canonical = !results.is_empty() && results.is_sorted_by(|a, b| a.0 < b.0);
    is_canonical
        .then(|| results.into_iter().collect())
        .ok_or(DecodeError::Invalid { field })
}

fn decode_taken_back(decoder: &mut Decoder<'_>) -> Result<BTreeSet<Dot>, DecodeError> {
    let field = "applications taken back";
    let mut taken_back = BTreeSet::new();
    for _ in 0..decoder.count(field)? {
        let dot = Dot::decode(decoder)?;
        if taken_back.last().is_some_and(|last| *last >= dot) {
            return Err(DecodeError::Invalid { field });
        }
        taken_back.insert(dot);
    }
    Ok(taken_back)
}

fn dots_of<T>(keyed: &BTreeMap<Dot, T>) -> DotSet {
    let mut dots = DotSet::default();
    keyed.keys().for_each(|&dot| dots.insert(dot));
    dots
}

/// Hashes the row key, for the kinds of rows that only some applications of an operation may write.
fn hash_of_item(row: &RowKey) -> Option<u64> {
    let is_item = matches!(row.leaf().rules().rows, RowLayout::Items(_));
    let is_offer = matches!(row.leaf(), Leaf::Max | Leaf::Min | Leaf::Sketch);
    (is_item || is_offer).then(|| xxh3_64(row.as_bytes()))
}

const FORMAT: u8 = 2;
/// The format of records with `taken_back`, `items` or `covers`, which are rare.
const FORMAT_MORE: u8 = 6;
/// The format of the records of strong writes.
const FORMAT_STRONG: u8 = 7;
/// The format of records with the results of increments.
const FORMAT_RESULTS: u8 = 8;

#[cfg(test)]
mod tests {
    use super::{Increment, Record};
    use crate::base::keys::KeyPrefix;
    use crate::base::proposals::{Ballot, Decision};
    use crdt::dots::DotSet;
    use crdt::kinds::Leaf;
    use crdt::kinds::map::Path;
    use crdt::{Actor, Applications, Dot, Hlc};
    use ring::{BucketId, Token};

    fn dot(counter: u64) -> Dot {
        Dot::new(Actor { node: 1, nonce: 2 }, counter)
    }

    fn dots(counters: &[u64]) -> DotSet {
        let mut dots = DotSet::default();
        counters.iter().for_each(|&at| dots.insert(dot(at)));
        dots
    }

    fn record(taken_back: &[u64], items: &[u64], covers: &[u64]) -> Record {
        let prefix = KeyPrefix::new(3, Token(7), BucketId(9), b"k", b"");
        Record {
            digest: 3,
            hlc: Hlc::from_bits(4),
            applied: Applications::new(dot(5), 9),
            increments: vec![Increment {
                place: 1,
                row: prefix.share(&Path::root(), dot(1).actor),
                amount: -5,
            }],
            results: covers
                .iter()
                .map(|&at| (at, -7))
                .take(items.len())
                .collect(),
            taken_back: taken_back.iter().map(|&counter| dot(counter)).collect(),
            items: items.iter().map(|&at| (dot(at), u64::MAX - at)).collect(),
            covers: covers.iter().map(|&at| (dot(at), dots(&[1, 3]))).collect(),
            decisions: Vec::new(),
        }
    }

    #[test]
    fn a_record_round_trips_and_truncated_bytes_are_rejected() {
        for taken_back in [&[][..], &[6]] {
            for items in [&[][..], &[5], &[5, 7, 8]] {
                for covers in [&[][..], &[6, 9]] {
                    let record = record(taken_back, items, covers);
                    let bytes = record.encode();
                    assert_eq!(Record::decode(&bytes), Ok(record));
                    for length in 0..bytes.len() {
                        assert!(Record::decode(&bytes[..length]).is_err());
                    }
                }
            }
        }
    }

    #[test]
    fn several_proposals_of_a_strong_write_are_no_duplicates() {
        let mut record = record(&[], &[], &[]);
        record.applied.insert(dot(15), 19);
        for ballot in [Ballot(8), Ballot(3), Ballot(8)] {
            record.insert_decision(Decision {
                ballot,
                is_applied: true,
                version: 1,
            });
        }
        assert!(record.decisions.len() == 2 && !record.has_duplicates());
        assert_eq!(Record::decode(&record.encode()), Ok(record));
    }

    #[test]
    fn an_item_without_a_known_row_has_no_aliases() {
        let prefix = KeyPrefix::new(3, Token(7), BucketId(9), b"k", b"");
        let mut record = record(&[], &[], &[]);
        record.applied.insert(dot(15), 19);
        let value = prefix.row(Leaf::Value, b"");
        assert_eq!(record.aliases_of(dot(16), &value), [dot(6), dot(16)]);
        let item = prefix.row(Leaf::Item, b"x");
        assert_eq!(record.aliases_of(dot(16), &item), []);
    }
}
