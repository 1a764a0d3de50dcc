//! Reads a key that is too large for one answer. The pages are not of one moment.

use serde_bytes::ByteBuf;

use super::commit::stored;
use super::failure::Failure;
use crate::commit::Stored;
use crate::entry::{COUNTER, HASH, HASH_COUNTERS, LIST, MEMBERS, ORDERED, SORTED_SET, STRING};
use crate::resp::Reply;
use starling::wire::{Field, Pick, State};
use starling::{Bucket, Key, Kind, Map};

pub(super) async fn read(bucket: &Bucket, key: &Key) -> Result<Stored, Failure> {
    let mut pages = Pages { bytes: 0 };
    let map = bucket.map(key);
    let mut ordered = Vec::new();
    for name in [SORTED_SET, LIST] {
        ordered.push(pages.entries(&map.map(ORDERED), name).await?);
    }
    let mut fields = vec![
        pages.entries(&map, HASH).await?,
        pages.entries(&map, HASH_COUNTERS).await?,
        pages.members(&map).await?,
        field(ORDERED, Kind::Map, State::Map(ordered)),
    ];
    // An excerpt adds the time to live, and a string that another region has written.
    let mut picks = Vec::from_iter(fields.iter().filter_map(|it| last_entry(it, Vec::new())));
    picks.extend([STRING, COUNTER].map(|name| Pick::Field(vec![name.to_vec().into()])));
    let rest = bucket
        .excerpt(key, picks)
        .await
        .map_err(Failure::Cluster)?
        .map(stored);
    let ttl_ms = rest.as_ref().and_then(|rest| rest.ttl_ms);
    if let Some(State::Map(rest)) = rest.map(|rest| rest.state) {
        fields.extend(
            rest.into_iter()
                .filter(|it| [STRING, COUNTER].contains(&&it.name[..])),
        );
    }
    Ok(Stored {
        state: State::Map(fields),
        ttl_ms,
        fingerprint: 0,
    })
}

struct Pages {
    bytes: usize,
}

impl Pages {
    async fn entries(&mut self, parent: &Map, name: &[u8]) -> Result<Field, Failure> {
        let mut scan = parent.map(name).scan();
        let mut entries = Vec::new();
        while let Some(entry) = scan.try_next().await.map_err(Failure::Cluster)? {
            let value = entry.fields.register(&entry.name);
            self.count(entry.name.len() + value.map_or(0, |value| value.len()))?;
            entries.push(match value {
                Some(value) => field(
                    &entry.name,
                    Kind::Register,
                    State::Register(Some(value.to_vec().into())),
                ),
                None => field(
                    &entry.name,
                    Kind::Counter,
                    State::Counter(entry.fields.counter(&entry.name)),
                ),
            });
        }
        Ok(field(name, Kind::Map, State::Map(entries)))
    }

    async fn members(&mut self, parent: &Map) -> Result<Field, Failure> {
        let mut scan = parent.set(MEMBERS).scan();
        let mut members = Vec::new();
        while let Some(member) = scan.try_next().await.map_err(Failure::Cluster)? {
            self.count(member.len())?;
            members.push(member.to_vec().into());
        }
        Ok(field(MEMBERS, Kind::Set, State::Set(members)))
    }

    fn count(&mut self, bytes: usize) -> Result<(), Failure> {
        self.bytes += bytes + size_of::<Field>();
        match self.bytes <= MOST_BYTES {
            true => Ok(()),
            false => Err(Failure::Refused(Reply::limit(TOO_LARGE))),
        }
    }
}

/// Names one entry within a field, whose parent is at `path`.
fn last_entry(field: &Field, mut path: Vec<ByteBuf>) -> Option<Pick> {
    path.push(field.name.clone());
    match &field.state {
        State::Map(fields) => fields
            .iter()
            .rev()
            .find_map(|it| last_entry(it, path.clone())),
        State::Set(members) => Some(Pick::Element(path, members.last()?.clone())),
        _ => Some(Pick::Field(path)),
    }
}

fn field(name: &[u8], kind: Kind, state: State) -> Field {
    Field {
        name: name.to_vec().into(),
        kind,
        state,
        is_default: false,
    }
}

/// Enough for a key that each of ten regions has filled.
const MOST_BYTES: usize = 32 << 20;

const TOO_LARGE: &str = "the key has more than 32 MiB; nothing was done: remove entries by name, \
                         or delete the key";
