//! The faulty code of deliberate bugs ([`crate::mutants`]).

use std::collections::BTreeMap;

use crate::node::batch::Output;

/// For `StateAfterBatch`: makes all writes to a key return the rows of the batch's last write.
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
