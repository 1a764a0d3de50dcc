//! Writes the changes of a web form.
//!
//! Nodes recognise a repeated form by its operation id and its edits. But if a key or an element is
//! stored in another spelling, or a register has members that the type does not know, the edits
//! depend on the document, which the first submission has changed.
//!
//! Such a form takes two writes. The first changes nothing, and *claims* the operation id for the
//! form's contents. The second has the edits, under an id that only this form can reach. So if a
//! node finds that id used for other edits, the form was saved before.

use std::time::Duration;

use super::change::Change;
use super::mapping::{Counters, Difference, check_size};
use super::save::Save;
use crate::answers::{ReadAnswer, Written};
use crate::clock::Deadline;
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operation_id::of_update;
use crate::operations::{Query, Ttl, WriteOptions};
use wire::{Edit, Outcome, Requirement, hash_of_value, no_change};

/// One submission of a form.
pub(super) struct Form<'a> {
    pub(super) target: &'a KeyTarget,
    pub(super) options: &'a WriteOptions,
    pub(super) deadline: Deadline,
    pub(super) context: Context,
}

impl Form<'_> {
    pub(super) async fn save(
        &self,
        difference: &Difference,
        edits: Vec<Edit>,
    ) -> Result<Written, Error> {
        let read = Query::of_document(self.target, ReadAnswer::map);
        let current = read.timeout(self.deadline.left()).await?;
        // Without an id, only its counters can tell that a form is sent for the second time.
        let counters = (self.options.operation).map_or(Counters::Changed, |_| Counters::Zeroed);
        let fitted = difference
            .fit_form(edits.clone(), current.value(), counters)
            .map_err(|mismatch| mismatch.into_error(self.target, "read"))?;
        let stored_edits = fitted.respelled.as_ref().unwrap_or(&fitted.edits);
        let too_large = check_size(self.target, current.value(), stored_edits).err();
        // Only a node knows whether this form was saved before, and then ignores its requirements.
        // So the write is sent even if the document is missing or full, and the node refuses it.
        let mut requirements = vec![Requirement::Exists];
        requirements.extend(fitted.guards);
        requirements.extend(too_large.is_some().then_some(NEVER_MET));
        let (target, context) = (self.target, self.context.clone());
        let save = |edits: &[Edit]| {
            let mut change = Change::new(&target.key, edits.to_vec(), &context);
            change.requirements.clone_from(&requirements);
            change
        };
        let result = async {
            if fitted.respelled.is_none() || self.options.operation.is_none() {
                match self.write(save(stored_edits)).await {
                    // An earlier submission may have claimed the id.
                    Err(error) if self.options.operation.is_some() && error.is_id_used() => {}
                    result => return result,
                }
            } else if let Some(written) = self.find_earlier(save(&fitted.edits)).await? {
                return Ok(written);
            }
            self.claim_and_write(save(&[claim(&edits)]), save(stored_edits))
                .await
        };
        result.await.map_err(|error| match too_large {
            Some(too_large) if error.kind() == ErrorKind::TooLarge => error.reworded_as(too_large),
            _ => error,
        })
    }

    /// Returns the result of an earlier submission that has met no other spelling. Writes nothing.
    async fn find_earlier(&self, mut plain: Change) -> Result<Option<Written>, Error> {
        plain.requirements = vec![Requirement::Exists, NEVER_MET];
        match self.write(plain).await {
            Ok(written) => Ok(Some(written)),
            Err(error) if error.kind() == ErrorKind::TooLarge || error.is_id_used() => Ok(None),
            Err(error) => Err(error.without_attachment()),
        }
    }

    async fn claim_and_write(&self, claim: Change, save: Change) -> Result<Written, Error> {
        let of_claim = WriteOptions {
            ttl: Ttl::Default,
            element_ttl: None,
            // If a write changes nothing, only a retry leaves a record.
            tried_before: Duration::from_millis(1),
            ..self.options.clone()
        };
        // A resent claim would succeed without saving anything.
        let claimed = self.write_with(of_claim, claim).await;
        let claimed = claimed.map_err(|error| match error.is_id_used() {
            // The claim only poses as a retry, so no attempt of this form is in doubt.
            true => error.with(|details| details.outcome = Outcome::NotApplied),
            false => error,
        });
        let claimed = claimed.map_err(Error::without_attachment)?;
        let KeyTarget { bucket, key, .. } = self.target;
        let of_edits = WriteOptions {
            operation: (self.options.operation).map(|id| of_update(id, bucket, key)),
            ..self.options.clone()
        };
        match self.write_with(of_edits, save).await {
            Err(error) if error.is_id_used() => Ok(claimed),
            result => result,
        }
    }

    async fn write(&self, change: Change) -> Result<Written, Error> {
        self.write_with(self.options.clone(), change).await
    }

    async fn write_with(&self, options: WriteOptions, change: Change) -> Result<Written, Error> {
        let save = Save::of_options(self.target.clone(), change, options);
        save.run(Some(self.deadline)).await
    }
}

/// Returns an edit that changes nothing, and differs between two forms.
fn claim(edits: &[Edit]) -> Edit {
    let contents = wire::encode_own(edits);
    no_change(&hash_of_value(&contents).to_be_bytes())
}

/// No document that exists meets this requirement.
const NEVER_MET: Requirement = Requirement::AtMost { rows: 0, bytes: 0 };
