//! Types that choose how a field of a [document](crate::Documents) merges.
//!
//! Closures take effect one after the other. Saves, forms and writes in two regions merge:
//!
//! | type | concurrent changes |
//! |---|---|
//! | [`Counter`] | both changes count |
//! | [`Set`] | both apply, and an insertion wins over a removal |
//! | [`List`] | both apply, so two pushes give two items |
//! | [`Flag`], [`DisableFlag`] | enabling wins; disabling wins |
//! | [`Max`], [`Min`] | the larger or smaller number wins |
//! | a struct or a map | each field merges separately |
//! | [`Whole`], a `Vec`, and all others | the later assignment wins |
//!
//! In other formats, such as JSON, these types look like their contents.

use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::{BTreeSet, btree_set};
use std::ops::{AddAssign, Deref, DerefMut, SubAssign};
use std::{fmt, slice, vec};

use serde::{Deserialize, Serialize};

use wire::Kind;

/// A number whose concurrent changes add up. Change it with `+=` and `-=`, which saturate at the
/// limits of `i64`.
///
/// Every write sends the difference from the number that was read. [`Save`](crate::Save) says when
/// a concurrent change makes a save or a form fail.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename = "StarlingCounter")]
pub struct Counter(pub i64);

/// A set whose elements are inserted and removed separately. It dereferences to a [`BTreeSet`].
/// An element is stored as its encoding, and is removed under every encoding that reads as it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(
    rename = "StarlingSet",
    bound(deserialize = "T: Deserialize<'de> + Ord")
)]
pub struct Set<T>(pub BTreeSet<T>);

/// A list whose items are inserted and removed separately. It dereferences to a [`Vec`]. Changing
/// an item removes it and inserts another, so two concurrent changes of one item leave both
/// results. An item has at most 4 KiB, and one save inserts at most 1,000 adjacent items.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename = "StarlingList")]
pub struct List<T>(pub Vec<T>);

macro_rules! flag {
    ($(#[$attribute:meta])* $name:ident) => {
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
        $(#[$attribute])*
        pub struct $name(pub bool);

        impl $name {
            /// Turns the flag on.
            pub fn enable(&mut self) {
                self.0 = true;
            }

            /// Turns the flag off.
            pub fn disable(&mut self) {
                self.0 = false;
            }

            /// Returns whether the flag is on.
            pub fn get(self) -> bool {
                self.0
            }
        }

        impl From<bool> for $name {
            fn from(is_on: bool) -> Self {
                Self(is_on)
            }
        }
    };
}

flag! {
    /// A flag that is off by default. Enabling wins over concurrent disabling.
    #[serde(rename = "StarlingFlag")]
    Flag
}

flag! {
    /// A flag that is off by default. Disabling wins over concurrent enabling.
    #[serde(rename = "StarlingDisableFlag")]
    DisableFlag
}

/// The largest number that was offered. Assign `Max::default()` to remove it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename = "StarlingMax")]
pub struct Max(Option<i64>);

/// The smallest number that was offered. Assign `Min::default()` to remove it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename = "StarlingMin")]
pub struct Min(Option<i64>);

/// Stores a value in one register, as JSON. Use it for fields that must agree, such as an amount
/// and its currency: concurrent edits then never mix. If the value holds a [`Counter`], a save does
/// not overwrite a concurrent change, but fails with [`NotCurrent`](crate::ErrorKind::NotCurrent).
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename = "StarlingWhole")]
pub struct Whole<T>(pub T);

/// The name by which serde knows [`Whole`].
pub(crate) const WHOLE: &str = "StarlingWhole";

/// Returns the kind of the merging type that serde knows by this name.
pub(crate) fn kind_named(name: &str) -> Option<Kind> {
    Some(match name {
        "StarlingCounter" => Kind::Counter,
        "StarlingSet" => Kind::Set,
        "StarlingList" => Kind::List,
        "StarlingMax" => Kind::Max,
        "StarlingMin" => Kind::Min,
        "StarlingFlag" => Kind::Flag,
        "StarlingDisableFlag" => Kind::DisableFlag,
        _ => return None,
    })
}

impl Counter {
    /// Returns the number.
    pub fn get(self) -> i64 {
        self.0
    }

    fn step_to(&mut self, number: i64) {
        let Arithmetic { steps, sum } = ARITHMETIC.get();
        ARITHMETIC.set(Arithmetic {
            steps: steps.saturating_add(1),
            sum: sum.wrapping_add(number.wrapping_sub(self.0)),
        });
        self.0 = number;
    }
}

/// The `+=` and `-=` on counters that a closure has run. A counter is a plain number, so only this
/// tally tells an increment from an assignment.
#[derive(Clone, Copy, Default)]
pub(crate) struct Arithmetic {
    steps: usize,
    sum: i64,
}

thread_local! {
    static ARITHMETIC: Cell<Arithmetic> = const { Cell::new(Arithmetic { steps: 0, sum: 0 }) };
}

impl Arithmetic {
    /// Runs a closure, and returns its result and its arithmetic.
    pub(crate) fn of<T>(closure: impl FnOnce() -> T) -> (T, Self) {
        let outer = ARITHMETIC.take();
        let result = closure();
        (result, ARITHMETIC.replace(outer))
    }

    /// Returns whether this arithmetic alone can have changed counters by these amounts.
    pub(crate) fn explains(self, amounts: impl Iterator<Item = i64> + Clone) -> bool {
        amounts.clone().count() <= self.steps && amounts.fold(0, i64::wrapping_add) == self.sum
    }
}

impl AddAssign<i64> for Counter {
    fn add_assign(&mut self, amount: i64) {
        self.step_to(self.0.saturating_add(amount));
    }
}

impl SubAssign<i64> for Counter {
    fn sub_assign(&mut self, amount: i64) {
        self.step_to(self.0.saturating_sub(amount));
    }
}

impl PartialEq<i64> for Counter {
    fn eq(&self, other: &i64) -> bool {
        self.0 == *other
    }
}

impl PartialOrd<i64> for Counter {
    fn partial_cmp(&self, other: &i64) -> Option<Ordering> {
        self.0.partial_cmp(other)
    }
}

impl From<i64> for Counter {
    fn from(number: i64) -> Self {
        Self(number)
    }
}

impl fmt::Display for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Max {
    /// Raises the maximum to at least this number.
    pub fn offer(&mut self, number: i64) {
        self.0 = self.0.max(Some(number));
    }

    /// Returns the maximum, or `None` if no number was offered.
    pub fn get(self) -> Option<i64> {
        self.0
    }
}

impl Min {
    /// Lowers the minimum to at most this number.
    pub fn offer(&mut self, number: i64) {
        self.0 = Some(self.0.map_or(number, |least| least.min(number)));
    }

    /// Returns the minimum, or `None` if no number was offered.
    pub fn get(self) -> Option<i64> {
        self.0
    }
}

impl<T> Default for Set<T> {
    fn default() -> Self {
        Self(BTreeSet::new())
    }
}

impl<T> Deref for Set<T> {
    type Target = BTreeSet<T>;

    fn deref(&self) -> &BTreeSet<T> {
        &self.0
    }
}

impl<T> DerefMut for Set<T> {
    fn deref_mut(&mut self) -> &mut BTreeSet<T> {
        &mut self.0
    }
}

impl<T: Ord> FromIterator<T> for Set<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Self(elements.into_iter().collect())
    }
}

impl<T> IntoIterator for Set<T> {
    type Item = T;
    type IntoIter = btree_set::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a Set<T> {
    type Item = &'a T;
    type IntoIter = btree_set::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<T> Default for List<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Deref for List<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.0
    }
}

impl<T> DerefMut for List<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        &mut self.0
    }
}

impl<T> FromIterator<T> for List<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self(items.into_iter().collect())
    }
}

impl<T> IntoIterator for List<T> {
    type Item = T;
    type IntoIter = vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a List<T> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<T> From<Vec<T>> for List<T> {
    fn from(items: Vec<T>) -> Self {
        Self(items)
    }
}

impl<T> From<T> for Whole<T> {
    fn from(value: T) -> Self {
        Self(value)
    }
}

impl<T> Deref for Whole<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Whole<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}
