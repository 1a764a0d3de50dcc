//! Long random histories against a model that is too simple to be wrong.
//!
//! The model keeps the whole state after every batch since the last synced barrier. The same
//! seeds run on every engine, so engines that agree with the model agree with each other.

use std::collections::BTreeMap;

use super::{Durability, Engine, Entry, KeyRange, Source, Subject, Table, entries, get, reversed};
use protocol::storage::Stage;

pub(super) fn random_histories_agree_with_the_model<S: Subject>() {
    for seed in 0..12 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut subject = S::new();
        let mut model = Model::default();
        for step in 0..150 {
            let at = format!("seed {seed}, step {step}");
            subject = model.step(subject, &mut random, &at);
        }
        model.check_newest(subject.engine(), &format!("end of seed {seed}"));
    }
}

type State = [BTreeMap<Vec<u8>, Vec<u8>>; Table::COUNT];

/// The states a crash may leave, oldest first; the last one is what reads see.
struct Model {
    states: Vec<State>,
    /// The oldest state that a crash of the process may leave.
    with_system: usize,
}

impl Default for Model {
    fn default() -> Self {
        Self {
            states: vec![State::default()],
            with_system: 0,
        }
    }
}

impl Model {
    fn step<S: Subject>(&mut self, mut subject: S, random: &mut fastrand::Rng, at: &str) -> S {
        match random.u8(0..100) {
            0..60 => self.write(subject.engine(), random, at),
            60..75 => check_scan(subject.engine(), self.newest(), random, at),
            75..90 => {
                subject.barrier(Durability::Wal);
                self.with_system = self.states.len() - 1;
            }
            90..95 => {
                subject.barrier(Durability::Synced);
                self.states.drain(..self.states.len() - 1);
                self.with_system = 0;
            }
            95..98 => {
                subject = subject.crash_process();
                self.settle(subject.engine(), self.with_system, at);
                subject.barrier(Durability::Synced);
            }
            _ => {
                subject = subject.crash_machine(random.u8(..));
                self.settle(subject.engine(), 0, at);
                subject.barrier(Durability::Synced);
            }
        }
        subject
    }

    /// Writes a batch. What it will do shows before that, too.
    fn write(&mut self, engine: &dyn Engine, random: &mut fastrand::Rng, at: &str) {
        let mut stage = Stage::new(engine);
        let mut state = self.newest().clone();
        for _ in 0..random.usize(0..8) {
            let table = Table::ALL[random.usize(..Table::COUNT)];
            let rows = &mut state[table.index()];
            let key = random_key(random);
            match random.u8(0..10) {
                0..6 => {
                    let value = vec![random.u8(..); random.usize(0..200)];
                    stage.put(table, key.clone(), value.clone());
                    rows.insert(key, value);
                }
                6 => {
                    let keys = key..random_key(random);
                    rows.retain(|key, _| !keys.contains(key));
                    stage.delete_range(table, keys);
                }
                7 => {
                    let keys = key..random_key(random);
                    let limit = random.usize(1..4);
                    stage.read_ahead(table, keys, limit).expect("a scan");
                }
                _ => {
                    stage.delete(table, key.clone());
                    rows.remove(&key);
                }
            }
            check_scan(&stage, &state, random, at);
        }
        assert_eq!(whole(&stage), state, "{at}");
        engine.write(&stage.into_changes()).expect("a write");
        self.states.push(state);
    }

    /// The store came back from a crash: it must be in one of the states from `oldest` on, and
    /// from here on that is the only one.
    fn settle(&mut self, engine: &dyn Engine, oldest: usize, at: &str) {
        let found = whole(engine);
        let legal = self
            .states
            .drain(..)
            .skip(oldest)
            .any(|state| state == found);
        assert!(legal, "no legal state after the crash at {at}: {found:?}");
        *self = Self {
            states: vec![found],
            with_system: 0,
        };
    }

    fn newest(&self) -> &State {
        self.states.last().expect("there is always a newest state")
    }

    fn check_newest(&self, engine: &dyn Engine, at: &str) {
        assert_eq!(&whole(engine), self.newest(), "{at}");
    }
}

/// A random range, in both directions, and a random key.
fn check_scan(source: &dyn Source, state: &State, random: &mut fastrand::Rng, at: &str) {
    let table = Table::ALL[random.usize(..Table::COUNT)];
    let from = random_key(random);
    let to = random_key(random);
    let range = KeyRange {
        from: &from,
        to: &to,
        reverse: false,
    };
    let inside = state[table.index()]
        .iter()
        .filter(|(key, _)| from <= **key && **key < to);
    let mut expected: Vec<Entry> = inside
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    assert_eq!(entries(source, table, range), expected, "{at}");
    expected.reverse();
    assert_eq!(entries(source, table, reversed(range)), expected, "{at}");
    assert_eq!(
        get(source, table, &from),
        state[table.index()].get(&from).cloned(),
        "{at}"
    );
}

fn whole(source: &dyn Source) -> State {
    Table::ALL.map(|table| entries(source, table, KeyRange::ALL).into_iter().collect())
}

/// Few bytes and short keys, so that keys meet each other and each other's prefixes.
fn random_key(random: &mut fastrand::Rng) -> Vec<u8> {
    let length = random.usize(0..4);
    (0..length)
        .map(|_| [0, 1, b'a', 0xff][random.usize(..4)])
        .collect()
}
