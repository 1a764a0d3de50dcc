//! Deliberate bugs in gossip and in changes of the ring, which the simulations must find.
//!
//! Only tests enable the cargo feature `mutants`. Without it [`is_active`] always returns false and
//! the compiler removes the branches.

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Phi uses the measured deviation, however small it is.
    PhiWithoutSigmaFloor,
    /// A node that learns that it is suspected does not refute the suspicion.
    RefutationIgnored,
    /// A join of two states of the ring keeps only the greatest layout.
    GreatestLayoutOnly,
    /// The owners of a partition are those of the newest layout alone.
    NewestOwnersOnly,
    /// A new owner counts what it has heard before all nodes write to it.
    HeardTooEarly,
    /// Reads move to the new owners as soon as all nodes write to them.
    ReadsMovedUnfilled,
    /// The older layout is forgotten while somebody still reads by it.
    ForgottenWhileRead,
    /// A node waits only for the owners of partitions that change.
    UninvolvedIgnored,
    /// Nodes observe those of other regions too.
    DistantObserversDecide,
}

/// Defines `is_active` and `activate` for the `Mutant` of the calling module. The feature `mutants`
/// of the calling crate decides whether its bugs are compiled in.
#[doc(hidden)]
#[macro_export]
macro_rules! mutant_switch {
    () => {
        #[cfg(feature = "mutants")]
        thread_local! {
            static ACTIVE: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
        }

        /// Returns whether this bug is active in the current thread.
        #[cfg(feature = "mutants")]
        #[must_use]
        pub fn is_active(mutant: Mutant) -> bool {
            ACTIVE.get() == Some(mutant)
        }

        /// Activates one bug in the current thread, or none.
        #[cfg(feature = "mutants")]
        pub fn activate(mutant: Option<Mutant>) {
            ACTIVE.set(mutant);
        }

        /// Returns false: this build has no deliberate bugs.
        #[cfg(not(feature = "mutants"))]
        #[must_use]
        pub const fn is_active(_mutant: Mutant) -> bool {
            false
        }
    };
}

mutant_switch!();
