//! Finds the parts of a type that do not work in a document, without needing a value.

use std::any::type_name;
use std::collections::VecDeque;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Path;
use super::encode::{Field, Fields};
use super::mismatch::dotted;
use super::probe::{MAX_PROBES, Probe};
use super::reading::read;
use super::replacement::stores_nothing;
use crate::answers::MapState;
use crate::notice::DocumentProblem;

pub(crate) fn problems<T: Serialize + DeserializeOwned>() -> Vec<DocumentProblem> {
    let mut found = Vec::new();
    let mut report = |path: &Path, advice: &str| {
        found.push(DocumentProblem::new(type_name::<T>(), dotted(path), advice));
    };
    match read::<T>(&MapState::default()) {
        Ok((_, blank)) => check_defaults(&blank.fields, &Path::new(), &mut report),
        Err(mismatch) => report(&mismatch.path, &mismatch.reason),
    }
    let mut routes = VecDeque::from([Vec::new()]);
    for _ in 0..MAX_PROBES {
        let Some(route) = routes.pop_front() else {
            break;
        };
        let probe = Probe::run::<T>(&route);
        routes.extend((0..probe.branches).map(|branch| [&route[..], &[branch]].concat()));
        if let Some(advice) = probe.problem {
            report(&probe.path, advice);
        }
    }
    found.sort();
    found.dedup();
    found
}

fn check_defaults(fields: &Fields, parent: &Path, report: &mut impl FnMut(&Path, &str)) {
    for (name, field) in fields {
        let path = [&parent[..], &[name.clone().into()]].concat();
        match field {
            Field::Map(fields, _) => check_defaults(fields, &path, report),
            Field::Register(_) | Field::Counter(0) => {}
            _ if stores_nothing(field) => {}
            _ => report(&path, NOT_EMPTY),
        }
    }
}

const NOT_EMPTY: &str = "this default cannot merge; let counters default to zero, flags to off, \
    and other merging types to empty";
