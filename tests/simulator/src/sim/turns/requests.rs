//! The buckets of the keys that are used in turns, and what callers ask of them.

use fastrand::Rng;

use crate::concurrent::tiny_change;
use crate::sim::features::{Feature, random_for};
use crate::sim::plan::Plan;
use crate::sim::worlds::World;
use protocol::cluster::BucketProperties;
use wire::{Edit, Expiry, KeyExpiry, Kind, Mutation, Part, Pick, Siblings};

/// A bucket whose keys are used in turns.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TurnBucket {
    pub(crate) kind: Kind,
    pub(crate) expires: bool,
    /// Whether callers may use features that depend on wall clocks.
    has_right_clocks: bool,
    /// Callers delete their key often, and give it a short time to live.
    is_hurried: bool,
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
            _ if !plan.workloads.has_turns && !plan.workloads.has_rivals => return all,
            World::Large => &[false, has_time],
            World::Lifetimes => &[has_time],
            _ => &[has_time && random.u32(..8) == 0],
        };
        for &expires in expiries {
            let kinds = kinds(has_right_clocks, expires);
            for kind in [Kind::Map, kinds[random.usize(..kinds.len())]] {
                all.push(Self {
                    kind,
                    expires,
                    has_right_clocks,
                    is_hurried,
                });
            }
        }
        if plan.has(Feature::BoundedCounters) {
            all.push(Self {
                kind: Kind::BoundedCounter,
                expires: false,
                has_right_clocks,
                is_hurried,
            });
        }
        all
    }

    pub(crate) fn name(index: usize) -> String {
        format!("turns{index}")
    }

    /// Returns the names of the buckets whose keys expire as a whole.
    pub(crate) fn expiring(plan: &Plan) -> impl Iterator<Item = String> + use<> {
        let all = Self::all(plan).into_iter().enumerate();
        all.filter(|(_, bucket)| bucket.expires)
            .map(|(index, _)| Self::name(index))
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
        let longest_ms = if self.is_hurried { 2_000 } else { 6_000 };
        let ttl_ms = random.u64(200..=longest_ms) + 3_600_000 * u64::from(is_long);
        let mut expiry = match random.u32(..8) {
            0 | 1 if self.expires => Expiry::After(ttl_ms),
            2 if self.expires => Expiry::IfNone(ttl_ms),
            3 if self.expires => Expiry::AtLeast(ttl_ms),
            4 if self.expires => Expiry::Never,
            _ => Expiry::Default,
        };
        let mut edits = match random.u32(..if self.is_hurried { 22 } else { 20 }) {
            0..6 => return Wish::READ,
            6..8 if self.expires => Vec::new(),
            8..11 | 20.. if !matches!(self.kind, Kind::GrowSet | Kind::BoundedCounter) => {
                expiry = Expiry::Default;
                vec![Edit::of_key(self.kind, Mutation::Delete)]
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
            returns_state: random.u32(..4) == 0,
            edits,
            expiry,
        }
    }

    /// Draws a request that removes the key or shortens its life, or else any request.
    pub(super) fn draw_undo(self, number: u64, random: &mut Rng) -> Wish {
        let can_delete = !matches!(self.kind, Kind::GrowSet | Kind::BoundedCounter);
        let (edits, expiry) = match random.u32(..8) {
            0..4 if self.expires => (Vec::new(), Expiry::After(random.u64(200..=4_000))),
            0..6 if can_delete => (
                vec![Edit::of_key(self.kind, Mutation::Delete)],
                Expiry::Default,
            ),
            _ => return self.draw(number, random),
        };
        Wish {
            edits,
            expiry,
            returns_state: random.bool(),
        }
    }

    fn draw_fields(self, number: u64, random: &mut Rng) -> Vec<Edit> {
        let mut kinds = kinds(self.has_right_clocks, self.expires);
        kinds.retain(|&kind| kind != Kind::Value);
        random.shuffle(&mut kinds);
        kinds.truncate(random.usize(1..=4));
        let edit = |kind: Kind| Edit {
            path: vec![kind.name().as_bytes().to_vec().into()],
            kind,
            mutation: match random.u32(..8) {
                0 if kind != Kind::GrowSet => Mutation::Delete,
                _ => draw_change(kind, number, random),
            },
        };
        kinds.into_iter().map(edit).collect()
    }
}

/// Returns the kinds of keys and fields. The latest value is chosen by clocks.
pub(crate) fn kinds(has_right_clocks: bool, expires: bool) -> Vec<Kind> {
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
