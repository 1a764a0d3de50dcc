//! Suspicions: the reports of observers that are spread by gossip.

use std::fmt;
use std::time::Duration;

use crate::id::NodeId;
use crate::membership::Incarnation;

/// One observer's report about one node in one of its incarnations.
///
/// Of two reports by the same observer about the same incarnation, the one with the higher sequence
/// counts. So reports can be lost, repeated and reordered. A report with [`Level::NONE`] withdraws
/// the earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The suspected node.
    pub subject: NodeId,
    /// The suspect's incarnation. The suspect refutes the suspicion with a higher incarnation.
    pub incarnation: Incarnation,
    /// The observer.
    pub observer: NodeId,
    /// Grows with every report of the observer. Each incarnation of the observer starts at its boot
    /// timestamp, so that the sequence grows over restarts too.
    pub sequence: u64,
    /// How suspicious the silence was.
    pub level: Level,
    /// The time since the observer's report. Each forwarding node adds its own delay.
    pub age: Duration,
}

/// A phi in steps of one half, as it is sent: 0 to 127.5 in one byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(u8);

impl Level {
    /// No suspicion.
    pub const NONE: Self = Self(0);

    /// Returns the level of a phi, rounded down, but at least one half: a suspicion never has the
    /// level [`Level::NONE`].
    pub fn of_phi(phi: f64) -> Self {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "the value is between 1 and 255"
        )]
        let halves = (phi * 2.0).floor().clamp(1.0, 255.0) as u8;
        Self(halves)
    }

    /// Returns the phi, rounded down to halves.
    pub fn phi(self) -> f64 {
        f64::from(self.0) / 2.0
    }

    /// Returns the encoded byte.
    pub fn byte(self) -> u8 {
        self.0
    }
}

impl From<u8> for Level {
    fn from(byte: u8) -> Self {
        Self(byte)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.phi().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::Level;

    #[test]
    fn a_level_is_phi_in_half_steps() {
        for (phi, shown) in [
            (0.0, 0.5),
            (8.0, 8.0),
            (8.74, 8.5),
            (300.0, 127.5),
            (f64::NAN, 0.0),
        ] {
            assert!((Level::of_phi(phi).phi() - shown).abs() < 1e-9, "{phi}");
        }
        assert!(Level::of_phi(0.1) > Level::NONE);
    }
}
