//! Lists of events and of rows, in which each item stores only how it differs from the last one.
//!
//! ```text
//!   list    varint count | items
//!   key     varint bytes shared with the last key | bytes the rest
//!   event   0 | bytes the whole event
//!           1 | key                       the next dot of the last event's batch
//!           2 | key | covered dots        the same, written over versions of others
//!   row     0 | bytes the whole row
//!           1 | version | context         one version, of the same write as that of the last row
//!           2 | version                   the same, with the last row's context
//!           3                             no version, and the last row's context
//!   version varint counter of its dot | bytes body
//! ```

use bytes::Bytes;

use crate::base::event::{Effect, Event, MAX_SPAN, decode_covers};
use crate::base::keys::RowKey;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use crdt::window::Window as Lifetime;
use crdt::{Context, Dot, Row, Version};

/// Encodes lists, one after the other.
pub(crate) struct ListWriter<'a> {
    encoder: Encoder,
    last_key: &'a [u8],
}

/// Decodes the lists of a [`ListWriter`].
pub(crate) struct ListReader<'a> {
    decoder: Decoder<'a>,
    last_key: Vec<u8>,
    /// A few bytes can stand for a long key, so the sum of all keys needs a limit of its own.
    key_bytes_left: usize,
}

impl<'a> ListWriter<'a> {
    /// Creates a writer with room for the usual size of so many items.
    pub(super) fn new(items: usize) -> Self {
        Self {
            encoder: Encoder::with_capacity(512 + 32 * items),
            last_key: &[],
        }
    }

    /// Creates a writer that appends to `bytes`, whose last item has `last_key`.
    pub(crate) fn after(bytes: Vec<u8>, last_key: Option<&'a RowKey>) -> Self {
        Self {
            encoder: Encoder::from(bytes),
            last_key: last_key.map_or(&[], RowKey::as_bytes),
        }
    }

    pub(super) fn count(&mut self, count: usize) {
        self.encoder.varint(count as u64);
    }

    pub(super) fn key(&mut self, key: &'a RowKey) {
        let key = key.as_bytes();
        let pairs = key.iter().zip(self.last_key);
        let shared = pairs.take_while(|(new, old)| new == old).count();
        self.encoder.varint(shared as u64);
        self.encoder.bytes(&key[shared..]);
        self.last_key = key;
    }

    pub(crate) fn event(&mut self, event: &'a Event, last: Option<&Event>) {
        let follows = last.is_some_and(|last| {
            next_dot(last) == Some(event.dot)
                && (last.first, last.last) == (event.first, event.last)
                && (last.hlc, last.operation) == (event.hlc, event.operation)
        });
        let is_put = (event.operation).is_some_and(|it| it.effect == Effect::Carried);
        if follows && event.covers.is_empty() {
            self.encoder.u8(NEXT_EVENT);
            self.key(&event.row);
        } else if follows && is_put {
            self.encoder.u8(NEXT_EVENT_OVER_OTHERS);
            self.key(&event.row);
            event.covers.encode(&mut self.encoder);
        } else {
            self.encoder.u8(WHOLE);
            self.encoder.bytes(&event.encode());
            self.last_key = event.row.as_bytes();
        }
    }

    pub(super) fn row(&mut self, row: &Row, last: Option<&Row>) {
        let has_last_context = last.and_then(shared_context) == Some(row.context());
        let both = only_version(row).zip(last.and_then(only_version));
        match both.filter(|(new, old)| new.is_of_same_write(old)) {
            Some((new, _)) => {
                self.encoder.u8(match has_last_context {
                    true => VERSION,
                    false => VERSION_AND_CONTEXT,
                });
                self.encoder.varint(new.dot.counter);
                self.encoder.bytes(&new.version.body);
                if !has_last_context {
                    row.context().encode(&mut self.encoder);
                }
            }
            None if has_last_context && row.versions().is_empty() => self.encoder.u8(NO_VERSION),
            None => {
                self.encoder.u8(WHOLE);
                self.encoder.bytes(&row.encode());
            }
        }
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.encoder.finish()
    }
}

impl<'a> ListReader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self {
            decoder: Decoder::new(bytes),
            last_key: Vec::new(),
            key_bytes_left: MOST_KEY_BYTES,
        }
    }

    /// Reads a list. `item` gets the item before the one that it reads.
    pub(super) fn list<T>(
        &mut self,
        item: impl Fn(&mut Self, Option<&T>) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let field = "length of a compact list";
        let count = self.decoder.count(field)?;
        if count as u64 > MAX_SPAN {
            return Err(DecodeError::Invalid { field });
        }
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(item(self, items.last())?);
        }
        Ok(items)
    }

    pub(super) fn key(&mut self) -> Result<RowKey, DecodeError> {
        let field = "key in a compact list";
        let invalid = DecodeError::Invalid { field };
        let shared = usize::try_from(self.decoder.varint(field)?).unwrap_or(usize::MAX);
        if shared > self.last_key.len() || shared > self.key_bytes_left {
            return Err(invalid);
        }
        self.key_bytes_left -= shared;
        self.last_key.truncate(shared);
        (self.last_key).extend_from_slice(self.decoder.bytes(field)?);
        RowKey::decode(&self.last_key)
    }

    pub(crate) fn event(&mut self, last: Option<&Event>) -> Result<Event, DecodeError> {
        let field = "event in a compact list";
        let tag = self.decoder.u8(field)?;
        if tag == WHOLE {
            let event = Event::decode(self.decoder.bytes(field)?)?;
            event.row.as_bytes().clone_into(&mut self.last_key);
            return Ok(event);
        }
        let (Some(last), Some(dot)) = (last, last.and_then(next_dot)) else {
            return Err(DecodeError::Invalid { field });
        };
        let row = self.key()?;
        let covers = match tag {
            NEXT_EVENT => DotSet::default(),
            NEXT_EVENT_OVER_OTHERS => decode_covers(&mut self.decoder)?,
            _ => return Err(DecodeError::Invalid { field }),
        };
        Ok(Event {
            dot,
            row,
            covers,
            ..*last
        })
    }

    pub(super) fn row(&mut self, last: Option<&Row>) -> Result<Row, DecodeError> {
        let field = "row in a compact list";
        let invalid = || DecodeError::Invalid { field };
        let last_context = || last.and_then(shared_context).cloned().ok_or_else(invalid);
        let has_own_context = match self.decoder.u8(field)? {
            WHOLE => return Row::decode(self.decoder.bytes(field)?),
            NO_VERSION => return last_context().map(Row::delete),
            VERSION => false,
            VERSION_AND_CONTEXT => true,
            _ => return Err(invalid()),
        };
        let old = last.and_then(only_version).ok_or_else(invalid)?;
        let counter = Some(self.decoder.varint(field)?).filter(|&counter| counter > 0);
        let dot = Dot::new(old.dot.actor, counter.ok_or_else(invalid)?);
        let version = Version {
            body: Bytes::copy_from_slice(self.decoder.bytes(field)?),
            ..*old.version
        };
        let context = match has_own_context {
            true => Context::decode(&mut self.decoder)?,
            false => last_context()?,
        };
        let row = Row::write(dot, version, context);
        Ok(old.lifetime.into_iter().fold(row, Row::in_window))
    }

    pub(crate) fn finish(self) -> Result<(), DecodeError> {
        self.decoder.finish()
    }
}

/// The version of a row that has exactly one.
struct OnlyVersion<'a> {
    dot: Dot,
    version: &'a Version,
    lifetime: Option<Lifetime>,
}

impl OnlyVersion<'_> {
    /// Returns true if the versions differ at most in their counters and bodies.
    fn is_of_same_write(&self, other: &Self) -> bool {
        let header = |it: &Self| {
            let Version {
                hlc,
                op,
                expires_ms,
                body: _,
            } = *it.version;
            (it.dot.actor, hlc, op, expires_ms, it.lifetime)
        };
        header(self) == header(other)
    }
}

fn only_version(row: &Row) -> Option<OnlyVersion<'_>> {
    let versions = row.versions();
    let (&dot, version) = versions.iter().next().filter(|_| versions.len() == 1)?;
    Some(OnlyVersion {
        dot,
        version,
        lifetime: versions.windows().next().map(|(_, lifetime)| lifetime),
    })
}

/// Returns a row's context if the next row may refer to it. A large context is repeated instead, so
/// that a small message cannot take much memory.
fn shared_context(row: &Row) -> Option<&Context> {
    let mut ranges = row.context().dots().ranges();
    ranges
        .nth(MOST_SHARED_RANGES)
        .is_none()
        .then(|| row.context())
}

/// Returns the dot after an event's own, unless the event is the last of its batch.
fn next_dot(event: &Event) -> Option<Dot> {
    let Dot { actor, counter } = event.dot;
    (counter < event.last).then(|| Dot::new(actor, counter + 1))
}

const WHOLE: u8 = 0;
const NEXT_EVENT: u8 = 1;
const NEXT_EVENT_OVER_OTHERS: u8 = 2;
const VERSION_AND_CONTEXT: u8 = 1;
const VERSION: u8 = 2;
const NO_VERSION: u8 = 3;

const MOST_SHARED_RANGES: usize = 8;
/// Senders keep the keys of a message within its limit, as if they were written out.
const MOST_KEY_BYTES: usize = 8 * wire::MAX_MESSAGE;
