//! The calls that move a value of any type as a whole.

use bytes::Bytes;

use super::{Call, Outcome, Reads, Writes};
use crate::entry::{Entry, Record, integer};
use crate::resp::Reply;

impl Call {
    /// Answers with nil, or with what [`decode`] reads.
    pub(crate) fn dump(key: Bytes) -> Self {
        Self::new((Reads::Everything, Writes::Never), dump, &[key])
    }

    /// Replaces whatever the key holds.
    pub(crate) fn restore(key: Bytes, record: &Record) -> Self {
        Self::new(
            (Reads::Everything, Writes::Change),
            restore,
            &[key, encode(record)],
        )
    }

    /// Returns a call that refuses itself and the other calls of its job once `at_ms` has passed.
    pub(crate) fn deadline(key: Bytes, at_ms: i64) -> Self {
        Self::new(
            (Reads::Nothing, Writes::Never),
            check_deadline,
            &[key, at_ms.to_string().into()],
        )
    }

    pub(crate) fn delete(key: Bytes) -> Self {
        Self::new((Reads::Everything, Writes::Delete), delete, &[key])
    }
}

pub(super) fn delete(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(entry.delete().into())
}

fn dump(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(entry.record().as_ref().map(encode).into())
}

fn restore(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let record = decode(&words[0])?;
    entry.replace(record.contents);
    entry.set_ttl_ms(
        record
            .expires_ms
            .map(|at_ms| at_ms.saturating_sub(entry.now_ms())),
    );
    Ok(Reply::OK)
}

fn check_deadline(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    match entry.now_ms() <= integer(&words[0])? {
        true => Ok(Reply::OK),
        false => Err(Reply::Refusal(
            "TRYAGAIN the write is late; nothing was written".to_owned(),
        )),
    }
}

fn encode(record: &Record) -> Bytes {
    starling::wire::encode_own(record).into()
}

/// Reads the reply of a [dump](Call::dump).
pub(crate) fn decode(dump: &[u8]) -> Result<Record, Reply> {
    rmp_serde::from_slice(dump).map_err(Reply::refused)
}
