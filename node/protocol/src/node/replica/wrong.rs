//! What a deliberate bug does instead ([`crate::mutants`]).

use std::collections::BTreeMap;

use crate::node::batch::Output;

/// For `StateAfterBatch`: gives each write of a key the rows that the last one has left.
pub(super) fn return_last_states(outputs: &mut [Output]) {
    let mut last = BTreeMap::new();
    for output in outputs.iter_mut().rev() {
        if let Output::Written {
            result: Ok(written),
            ..
        } = output
            && let Some(read) = &mut written.rows
            && let Some(first) = read.rows.first()
        {
            *read = Box::clone(
                last.entry(first.key.prefix())
                    .or_insert_with(|| read.clone()),
            );
        }
    }
}
