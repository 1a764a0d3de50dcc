//! Windows: the lives of a key that expires as a whole.
//!
//! A write to a key that shows nothing opens a *window*, and every version names the window that it
//! was written in. A version is hidden when its window has ended. So one small row extends a key of
//! any size, and nothing of an earlier life appears in the next one.
//!
//! ```text
//!   window 7, ended 12:00    {A·1 -> +5}               hidden
//!   window 9, ends  12:01    {A·3 -> +1, B·1 -> +1}    the counter is 2
//! ```
//!
//! The [`End`] of a window is stored in a row of its own, as a [maximum](crate::kinds::extremum): a
//! writer replaces the ends that it has seen, and of concurrent ones the latest wins. Each version
//! also notes the end that its writer knew, which counts where that row is missing.

use std::num::NonZeroU64;

use crate::codec::{DecodeError, Decoder, Encoder};

/// Identifies a window among the windows of one key.
pub type WindowId = NonZeroU64;

/// The window of a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// Identifies the window within a key.
    pub id: WindowId,
    /// The latest known end of the window.
    pub end: End,
}

/// When a window ends. Of concurrent ends the greatest counts:
///
/// ```text
///   unset  <  closed at t  <  at t  <  closed at t + 1  <  …  <  unset again  <  never
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct End(pub(crate) i64);

impl End {
    /// The window was opened without an end. Unlike [`End::NEVER`], this loses against a time.
    pub const UNSET: Self = Self(0);

    /// Earlier releases wrote this when a deleted key was created again without an end. It wins
    /// against the old end.
    pub const UNSET_AGAIN: Self = Self(i64::MAX - 1);

    /// The window does not end.
    pub const NEVER: Self = Self(i64::MAX);

    /// Returns the end at a time in milliseconds since the Unix epoch.
    #[must_use]
    pub fn at(time_ms: u64) -> Self {
        let time_ms = i64::try_from(time_ms).unwrap_or(i64::MAX);
        Self(2 * time_ms.clamp(1, i64::MAX / 4) + 1)
    }

    /// Returns the same time as one that has passed, whatever the clock of a reader says.
    #[must_use]
    pub fn closed(self) -> Self {
        self.time_ms().map_or(self, |_| Self(self.0 & !1))
    }

    /// Returns whether the window is [closed](Self::closed).
    #[must_use]
    pub fn is_closed(self) -> bool {
        self.time_ms().is_some() && self == self.closed()
    }

    /// Returns whether nobody has said if the window ends.
    #[must_use]
    pub fn is_unset(self) -> bool {
        self == Self::UNSET || self == Self::UNSET_AGAIN
    }

    /// Returns the end in milliseconds since the Unix epoch, or `None` for an end without a time.
    #[must_use]
    pub fn time_ms(self) -> Option<u64> {
        (!self.is_unset() && self != Self::NEVER).then_some(self.0.unsigned_abs() / 2)
    }

    /// Returns from when on readers hide the window; [`u64::MAX`] for never.
    #[must_use]
    pub fn hidden_from_ms(self) -> u64 {
        match self.time_ms() {
            Some(_) if self.is_closed() => 0,
            Some(time_ms) => time_ms,
            None => u64::MAX,
        }
    }

    /// Returns whether the window has ended at `now_ms`.
    #[must_use]
    pub fn has_passed(self, now_ms: u64) -> bool {
        self.hidden_from_ms() <= now_ms
    }
}

impl Window {
    pub(crate) fn encode(self, encoder: &mut Encoder) {
        encoder.u64(self.id.get());
        encoder.varint(self.end.0.unsigned_abs());
    }

    pub(crate) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let field = "version's window";
        let id = WindowId::new(decoder.u64(field)?);
        let end = i64::try_from(decoder.varint(field)?).ok().map(End);
        let window = id.zip(end).map(|(id, end)| Self { id, end });
        window.ok_or(DecodeError::Invalid { field })
    }
}

#[cfg(test)]
mod tests {
    use super::{End, Window, WindowId};
    use crate::kinds::extremum;
    use crate::{Actor, Context, Dot, Hlc, Row, Version};

    fn write(node: u64, end: End) -> Row {
        let dot = Dot::new(Actor { node, nonce: 1 }, 1);
        let version = Version::new(Hlc::at(0), None, extremum::encode_end(end));
        Row::write(dot, version, Context::default())
    }

    #[test]
    fn of_concurrent_ends_the_latest_wins() {
        let ordered = [
            End::UNSET,
            End::at(5).closed(),
            End::at(5),
            End::at(6).closed(),
            End::at(u64::MAX),
            End::NEVER,
        ];
        for pair in ordered.windows(2) {
            let mut row = write(1, pair[1]);
            row.join(&write(2, pair[0]));
            assert_eq!(extremum::end(&row), Some(pair[1]));
        }
    }

    #[test]
    fn a_version_keeps_its_window_and_is_hidden_with_it() {
        let window = Window {
            id: WindowId::MIN,
            end: End::at(10),
        };
        let mut row = write(2, End::UNSET);
        row.join(&write(1, End::UNSET).in_window(window));
        assert_eq!(Row::decode(&row.encode()), Ok(row.clone()));
        assert_eq!(Vec::from_iter(row.expiries_ms()), [10, u64::MAX]);

        row.set_ends(|_| Some(End::at(20)));
        row.hide_expired(19);
        assert_eq!(row.versions().len(), 2);

        row.set_ends(|_| Some(End::at(20).closed()));
        row.hide_expired(0);
        assert_eq!(row, write(2, End::UNSET));
    }
}
