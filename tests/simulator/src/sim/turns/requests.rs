//! The buckets of the keys that are used in turns, and what callers ask of them.

use fastrand::Rng;

use crate::concurrent::tiny_change;
use crate::sim::features::{Feature, random_for};
use crate::sim::plan::Plan;
use crate::sim::tuning::Tuning;
use crate::sim::worlds::World;
use protocol::cluster::BucketProperties;
use wire::{Edit, Expiry, KeyExpiry, Kind, Mutation, Part, Pick, Siblings};

/// A bucket whose keys are used in turns.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TurnBucket {
    number: usize,
    pub(crate) kind: Kind,
    pub(crate) expires: bool,
    /// The kinds of the fields of a map, one bit for each.
    fields: u32,
    /// Callers delete their key often.
    is_hurried: bool,
    tuning: Tuning,
}

/// What a caller asks for. A read has neither edits nor an expiry.
#[derive(Debug, Clone)]
pub(super) struct Wish {
    pub(super) edits: Vec<Edit>,
    pub(super) expiry: Expiry,
    pub(super) returns_state: bool,
}

impl Wish {
    pub(super) const READ: Self = Self {
        edits: Vec::new(),
        expiry: Expiry::Default,
        returns_state: false,
    };

    /// Returns whether the request adds or overwrites something.
    pub(super) fn adds(&self) -> bool {
        !self.edits.iter().all(is_removal)
    }

    pub(super) fn is_read(&self) -> bool {
        self.edits.is_empty() && self.expiry == Expiry::Default
    }
}

impl TurnBucket {
    /// Returns the buckets of a run: maps with fields of all kinds, and keys of some kind, each
    /// with expiry and without. Times to live need the agreed time.
    pub(crate) fn all(plan: &Plan) -> Vec<Self> {
        let mut random = random_for(plan.seed, "turns");
        let has_right_clocks = !plan.has_wrong_clocks();
        let mut all = Vec::new();
        let (is_hurried, has_time) = (plan.is_small(), plan.has_agreed_time());
        let expiries: &[bool] = match plan.world {
            World::Contests => &[false],
            _ if !plan.workloads.has_turns && !plan.workloads.has_rivals => return all,
            World::Large => &[false, has_time],
            World::Lifetimes => &[has_time],
            _ => &[has_time && random.u32(..8) == 0],
        };
        let mut add = |kind, expires, fields: &[Kind]| {
            all.push(Self {
                number: all.len(),
                kind,
                expires,
                fields: fields.iter().copied().map(bit_of).sum(),
                is_hurried,
                tuning: plan.tuning,
            });
        };
        for &expires in expiries {
            let mut kinds = kinds(has_right_clocks, expires);
            shuffle_kinds(&mut kinds, plan, &mut random);
            let of_key = kinds[0];
            shuffle_kinds(&mut kinds, plan, &mut random);
            // Only rivals write such a field, so it cannot be the only one.
            kinds.sort_by_key(|&kind| kind == Kind::Value);
            kinds.truncate(plan.tuning.kinds_in_map);
            add(Kind::Map, expires, &kinds);
            add(of_key, expires, &[]);
        }
        if plan.has(Feature::BoundedCounters) {
            add(Kind::BoundedCounter, false, &[]);
        }
        all
    }

    pub(crate) fn name(self) -> String {
        format!("turns{}", self.number)
    }

    /// Returns the kinds that the fields of a map may have.
    pub(crate) fn kinds_of_fields(self) -> Vec<Kind> {
        let all = Kind::ALL.into_iter().map(|(kind, _)| kind);
        all.filter(|&kind| self.fields & bit_of(kind) != 0)
            .collect()
    }

    /// Returns the names of the buckets whose keys expire as a whole.
    pub(crate) fn expiring(plan: &Plan) -> impl Iterator<Item = String> + use<> {
        let all = Self::all(plan).into_iter();
        all.filter(|bucket| bucket.expires).map(Self::name)
    }

    pub(crate) fn properties(self, plan: &Plan) -> BucketProperties {
        let mut properties = BucketProperties::new(self.kind, plan.n);
        properties.defaults.key_expiry = self.expires.then_some(KeyExpiry::Fixed);
        if self.kind == Kind::Value {
            properties.siblings = Siblings::Latest;
        }
        properties
    }

    /// Returns whether each value has a time to live of its own, which is then that of its key.
    pub(super) fn has_expiring_values(self) -> bool {
        !self.expires && matches!(self.kind, Kind::Register | Kind::Value)
    }

    /// Returns the part of its key that a turn reads. Half of the reads of a map pick every field.
    /// Some of those pick only the ends of the list, and some count its items too.
    pub(super) fn part_to_read(self, number: u64) -> Part {
        if self.kind != Kind::Map || number.is_multiple_of(2) {
            return Part::Whole;
        }
        let path = |kind: Kind| vec![kind.name().as_bytes().to_vec().into()];
        let pick = |(kind, _)| match kind {
            Kind::List if number % 4 == 3 => Pick::Ends {
                path: path(kind),
                first: u32::from(number % 3 != 1),
                last: u32::from(number % 3 != 2),
            },
            _ => Pick::Field(path(kind)),
        };
        let count = (number % 8 == 7).then(|| Pick::Count(path(Kind::List)));
        Part::Excerpt(Kind::ALL.map(pick).into_iter().chain(count).collect())
    }

    /// Draws a request. `number` is unique.
    pub(super) fn draw(self, number: u64, random: &mut Rng) -> Wish {
        // Some times to live outlast the run, so that the last backup and the watchers must carry
        // them.
        let is_long = random.u32(..if self.is_hurried { 3 } else { 6 }) == 0 && self.expires;
        let ttl_ms = self.draw_short_ttl_ms(random) + 3_600_000 * u64::from(is_long);
        let mut expiry = match random.u32(..8) {
            0 | 1 if self.expires => Expiry::After(ttl_ms),
            2 if self.expires => Expiry::IfNone(ttl_ms),
            3 if self.expires => Expiry::AtLeast(ttl_ms),
            4 if self.expires => Expiry::Never,
            _ => Expiry::Default,
        };
        let mut edits = match random.u32(if self.is_hurried { 3..22 } else { 0..20 }) {
            0..6 => return Wish::READ,
            6..8 if self.expires => Vec::new(),
            8..11 | 20.. if !self.deletion().is_empty() => {
                expiry = Expiry::Default;
                self.deletion()
            }
            _ if self.kind == Kind::Map => self.draw_fields(number, random),
            _ => vec![Edit::of_key(
                self.kind,
                draw_change(self.kind, number, random),
            )],
        };
        if self.has_expiring_values() && edits[0].mutation != Mutation::Delete {
            // The model has one time to live per key, but a hidden default would have its own.
            if let Mutation::PutDefault(value) = &edits[0].mutation {
                edits[0].mutation = Mutation::Put(value.clone());
            }
            expiry = [Expiry::After(ttl_ms), Expiry::Never][random.usize(..2)];
        }
        Wish {
            returns_state: self.tuning.has_conditions && random.u32(..4) == 0,
            edits,
            expiry,
        }
    }

    /// Draws a request that contradicts the `last` one: a write after a removal, and otherwise
    /// a removal, a shorter life or another write.
    pub(super) fn draw_undo(self, last: &Wish, number: u64, random: &mut Rng) -> Wish {
        let was_removal = !last.edits.is_empty() && !last.adds();
        if was_removal || random.f64() >= self.tuning.undoing_removals {
            return self.draw_write(number, random);
        }
        let removable = || last.edits.iter().filter(|edit| can_delete(edit.kind));
        let (edits, expiry) = match random.u32(..6) {
            0..3 if self.expires => (Vec::new(), Expiry::After(self.draw_short_ttl_ms(random))),
            0..4 if removable().next().is_some() => {
                (removable().map(removal_of).collect(), Expiry::Default)
            }
            _ if !self.deletion().is_empty() => (self.deletion(), Expiry::Default),
            _ => return self.draw_write(number, random),
        };
        Wish {
            edits,
            expiry,
            returns_state: self.tuning.has_conditions && random.bool(),
        }
    }

    /// Returns the edits that delete all that can be deleted of a key.
    fn deletion(self) -> Vec<Edit> {
        let edits = match self.kind {
            Kind::Map if !self.tuning.has_conditions => {
                let kinds = self.kinds_of_fields().into_iter();
                Vec::from_iter(kinds.map(|kind| of_field(kind, Mutation::Delete)))
            }
            kind => vec![Edit::of_key(kind, Mutation::Delete)],
        };
        edits
            .into_iter()
            .filter(|edit| can_delete(edit.kind))
            .collect()
    }

    /// Draws a request that adds or overwrites something.
    fn draw_write(self, number: u64, random: &mut Rng) -> Wish {
        let mut wishes = std::iter::repeat_with(|| self.draw(number, random));
        wishes.find(Wish::adds).expect("the wishes never end")
    }

    fn draw_short_ttl_ms(self, random: &mut Rng) -> u64 {
        random.u64(200..=self.tuning.longest_ttl_ms)
    }

    fn draw_fields(self, number: u64, random: &mut Rng) -> Vec<Edit> {
        let mut kinds = self.kinds_of_fields();
        kinds.retain(|&kind| kind != Kind::Value);
        random.shuffle(&mut kinds);
        kinds.truncate(random.usize(1..=4));
        let edit = |kind| match random.u32(..8) {
            0 if can_delete(kind) => of_field(kind, Mutation::Delete),
            _ => of_field(kind, draw_change(kind, number, random)),
        };
        kinds.into_iter().map(edit).collect()
    }
}

/// In a small world, the kinds that the others resemble tend to come first.
fn shuffle_kinds(kinds: &mut [Kind], plan: &Plan, random: &mut Rng) {
    const BASIC: [Kind; 4] = [Kind::Register, Kind::Counter, Kind::Set, Kind::Max];
    let is_favoured = |kind| plan.is_small() && BASIC.contains(&kind);
    kinds.sort_by_cached_key(|&kind| random.u32(..if is_favoured(kind) { 300 } else { 1_000 }));
}

/// Returns an edit of the field that is named after its kind.
fn of_field(kind: Kind, mutation: Mutation) -> Edit {
    Edit {
        path: vec![kind.name().as_bytes().to_vec().into()],
        kind,
        mutation,
    }
}

fn can_delete(kind: Kind) -> bool {
    !matches!(kind, Kind::GrowSet | Kind::BoundedCounter)
}

fn bit_of(kind: Kind) -> u32 {
    1 << kind as u32
}

fn is_removal(edit: &Edit) -> bool {
    matches!(edit.mutation, Mutation::Delete | Mutation::Remove(_))
}

/// Returns the edit that deletes the key or the field of another edit.
fn removal_of(edit: &Edit) -> Edit {
    Edit {
        mutation: Mutation::Delete,
        ..edit.clone()
    }
}

/// Returns the kinds of keys and fields. The latest value is chosen by clocks.
fn kinds(has_right_clocks: bool, expires: bool) -> Vec<Kind> {
    let is_possible = |kind: &Kind| match kind {
        Kind::Map | Kind::BoundedCounter => false,
        Kind::Value | Kind::Register => has_right_clocks,
        Kind::GrowSet => !expires,
        _ => true,
    };
    Kind::ALL
        .into_iter()
        .map(|(kind, _)| kind)
        .filter(is_possible)
        .collect()
}

/// Tiny values make states collide, and unique ones show which write has come back.
fn draw_change(kind: Kind, number: u64, random: &mut Rng) -> Mutation {
    let unique = number.to_string().into_bytes().into();
    match kind {
        Kind::Value | Kind::Register if random.bool() => Mutation::Put(unique),
        Kind::List => Mutation::insert(vec![unique]),
        _ => tiny_change(kind, random),
    }
}
