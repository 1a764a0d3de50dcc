//! The calls that move a value of any type to another key.

use bytes::{Buf, Bytes};

use super::{Call, Outcome, Reads, Writes};
use crate::entry::Entry;
use crate::resp::Reply;

impl Call {
    /// Answers with nil, or with what [`restore`](Self::restore) takes.
    pub(crate) fn dump(key: Bytes) -> Self {
        Self::new((Reads::Everything, Writes::Never), dump, &[key])
    }

    /// Replaces whatever the key holds.
    pub(crate) fn restore(key: Bytes, dump: Bytes) -> Self {
        Self::new((Reads::Everything, Writes::Change), restore, &[key, dump])
    }

    pub(crate) fn delete(key: Bytes) -> Self {
        Self::new((Reads::Everything, Writes::Delete), delete, &[key])
    }
}

pub(super) fn delete(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(entry.delete().into())
}

/// The value follows the end of its life, which is 0 if there is none.
fn dump(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    let end_ms = entry.ttl_ms().map_or(0, |ttl_ms| entry.now_ms() + ttl_ms);
    let dump = entry
        .to_whole()
        .map(|value| [&end_ms.to_be_bytes()[..], &value].concat());
    Ok(dump.map(Bytes::from).into())
}

fn restore(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let mut dump = &words[0][..];
    let end_ms = Some(dump.get_i64()).filter(|&end_ms| end_ms != 0);
    let restored = entry.clone().with_whole(dump, None);
    *entry = restored.ok_or_else(|| Reply::refused("the value could not be copied"))?;
    entry.set_ttl_ms(end_ms.map(|end_ms| end_ms - entry.now_ms()));
    Ok(Reply::OK)
}
