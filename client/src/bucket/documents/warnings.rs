//! Reports the problems of a document's type, once for each client.

use std::any::type_name;
use std::panic;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::mapping::{CANNOT_MERGE, Difference, dotted, problems};
use crate::call::ClientCore;
use crate::lock::lock;
use crate::notice::{DocumentProblem, Notice};
use wire::Edit;

pub(super) fn check_at_first_use<T: Serialize + DeserializeOwned>(client: &ClientCore) {
    if lock(&client.document_types).contains_key(type_name::<T>()) {
        return;
    }
    // The check makes deserialisers fail, and one of the program's own may unwrap that error.
    let found = panic::catch_unwind(problems::<T>).unwrap_or_default();
    let is_first = lock(&client.document_types)
        .insert(type_name::<T>(), found.clone())
        .is_none();
    for problem in found.into_iter().filter(|_| is_first) {
        client.listener.report(&Notice::Document(problem));
    }
}

/// Reports a merging type that the check could not reach, such as one inside an untagged enum.
pub(super) fn check_edits<T>(client: &ClientCore, difference: &Difference, edits: &[Edit]) {
    let Some(path) = difference.unmergeable(edits).next() else {
        return;
    };
    let mut types = lock(&client.document_types);
    let reported = types.entry(type_name::<T>()).or_default();
    // This path may hold keys of maps, so there is no limit to the number of such paths.
    if reported
        .iter()
        .all(|problem| problem.advice != CANNOT_MERGE)
    {
        let problem = DocumentProblem::new(type_name::<T>(), dotted(&path), CANNOT_MERGE);
        reported.push(problem.clone());
        drop(types);
        client.listener.report(&Notice::Document(problem));
    }
}
