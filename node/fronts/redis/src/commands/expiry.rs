//! The commands on the time to live of a key.

use bytes::Bytes;

use super::{Outcome, upper_case};
use crate::entry::{Entry, integer};
use crate::resp::Reply;

/// How a command gives a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TimeUnit {
    milliseconds: i64,
    is_since_epoch: bool,
}

impl TimeUnit {
    pub(super) const SECONDS: Self = Self {
        milliseconds: 1_000,
        is_since_epoch: false,
    };
    pub(super) const MILLISECONDS: Self = Self {
        milliseconds: 1,
        ..Self::SECONDS
    };
    pub(super) const UNIX_SECONDS: Self = Self {
        is_since_epoch: true,
        ..Self::SECONDS
    };
    pub(super) const UNIX_MILLISECONDS: Self = Self {
        milliseconds: 1,
        ..Self::UNIX_SECONDS
    };

    /// Converts `time` to milliseconds from now. `None` if the expiry time overflows 64 bits.
    pub(super) fn ttl_ms(self, time: i64, entry: &Entry) -> Option<i64> {
        let ms = time.checked_mul(self.milliseconds)?;
        if self.is_since_epoch {
            Some(ms.saturating_sub(entry.now_ms()))
        } else {
            ms.checked_add(entry.now_ms()).map(|_| ms)
        }
    }
}

pub(super) fn expire(entry: &mut Entry, words: &[Bytes], unit: TimeUnit) -> Outcome {
    let options = Vec::from_iter(words[1..].iter().map(|word| upper_case(word)));
    if let Some(unknown) = options
        .iter()
        .find(|option| !["NX", "XX", "GT", "LT"].contains(&option.as_str()))
    {
        return Err(Reply::error(format_args!("Unsupported option {unknown}")));
    }
    let [nx, xx, gt, lt] =
        ["NX", "XX", "GT", "LT"].map(|name| options.iter().any(|option| option == name));
    if (nx && (xx || gt || lt)) || (gt && lt) {
        return Err(Reply::error(
            "NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    let new = unit.ttl_ms(integer(&words[0])?, entry);
    let new = new.ok_or_else(|| Reply::error("invalid expire time in 'expire' command"))?;
    let is_refused = match entry.ttl_ms() {
        None => !entry.exists() || xx || gt,
        Some(old) => nx || (gt && new <= old) || (lt && new >= old),
    };
    if !is_refused {
        entry.set_ttl_ms(Some(new));
    }
    Ok((!is_refused).into())
}

pub(super) fn ttl(entry: &Entry, unit: TimeUnit) -> Reply {
    Reply::Integer(match entry.ttl_ms() {
        Some(ttl_ms) => {
            let base = if unit.is_since_epoch {
                entry.now_ms()
            } else {
                0
            };
            ttl_ms.saturating_add(base + unit.milliseconds / 2) / unit.milliseconds
        }
        None if entry.exists() => -1,
        None => -2,
    })
}

pub(super) fn persist(entry: &mut Entry) -> Reply {
    let has_ttl = entry.ttl_ms().is_some();
    if has_ttl {
        entry.set_ttl_ms(None);
    }
    has_ttl.into()
}
