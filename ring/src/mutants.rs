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

/// Defines `is_active`, `activate` and `assert_catches` for the `Mutant` of the calling module. The
/// feature `mutants` of the calling crate decides whether its bugs are compiled in.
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

        /// Checks that a scenario ends well, and that it does not with a deliberate bug.
        ///
        /// # Panics
        /// If either is not so.
        #[cfg(feature = "mutants")]
        pub fn assert_catches(mutant: Mutant, ends_well: impl Fn() -> bool) {
            assert!(ends_well(), "it fails without {mutant:?}");
            activate(Some(mutant));
            let has_escaped = ends_well();
            activate(None);
            assert!(!has_escaped, "{mutant:?} was not caught");
        }

        /// Returns false: this build has no deliberate bugs.
        #[cfg(not(feature = "mutants"))]
        #[must_use]
        pub const fn is_active(_mutant: Mutant) -> bool {
            false
        }
    };
}

/// Does something else instead while a deliberate bug of the calling crate is switched on. A build
/// without the bugs has nothing in its place.
#[doc(hidden)]
#[macro_export]
#[expect(clippy::crate_in_macro_def, reason = "each crate has its own bugs")]
macro_rules! mutant {
    ($bug:ident => $wrong:expr) => {
        #[cfg(feature = "mutants")]
        if crate::mutants::is_active(crate::mutants::Mutant::$bug) {
            $wrong
        }
    };
}

mutant_switch!();
