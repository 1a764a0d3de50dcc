//! Creations and web forms: the writes whose edits follow from their arguments alone, and which
//! can therefore have an idempotency key.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::form::Form;
use super::mapping::{Difference, Mismatch, Rules, check_size, encode, reader, replacement};
use super::rounds::Rounds;
use super::save::Save;
use super::warnings;
use crate::answers::{MapState, Written};
use crate::context::Context;
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operations::{WriteOptions, write_options};
use wire::Edit;

/// The [creation](super::Documents::create) of a document, or the
/// [changes of a form](super::Documents::save_changes). It is sent when awaited.
#[must_use = "nothing is written until this is awaited"]
pub struct DocumentWrite {
    target: KeyTarget,
    plan: Result<Plan, Mismatch>,
    options: WriteOptions,
}

enum Plan {
    Creation(Vec<Edit>),
    Form(Vec<Edit>, Box<Difference>, Context),
}

impl DocumentWrite {
    pub(super) fn of_creation<T: Serialize + DeserializeOwned>(
        target: KeyTarget,
        value: &T,
    ) -> Self {
        let plan = encode(value).and_then(|fields| {
            let edits = replacement(&MapState::default(), &fields, reader::<T>())?;
            if edits.is_empty() {
                return Err(Mismatch::new(NOTHING_TO_STORE));
            }
            Ok(Plan::Creation(edits))
        });
        Self::new(target, plan)
    }

    pub(super) fn of_form<T: Serialize + DeserializeOwned>(
        target: KeyTarget,
        shown: &T,
        submitted: &T,
        context: Context,
    ) -> Self {
        let plan = encode(shown).and_then(|shown| {
            let difference = Difference::of_form(shown, encode(submitted)?, reader::<T>())?;
            let edits = difference.edits(Rules::Form)?;
            warnings::check_edits::<T>(&target.client, &difference, &edits);
            Ok(Plan::Form(edits, Box::new(difference), context))
        });
        Self::new(target, plan)
    }

    fn new(target: KeyTarget, plan: Result<Plan, Mismatch>) -> Self {
        Self {
            options: WriteOptions::new(target.client.profile()),
            target,
            plan,
        }
    }

    write_options!(options, target);

    async fn run(self) -> Result<Written, Error> {
        let target = &self.target;
        let mut rounds = Rounds::new(target, &self.options);
        let (edits, difference, context) = match self.plan {
            Err(mismatch) => return Err(mismatch.into_error(target, "saved")),
            Ok(Plan::Creation(edits)) => {
                check_size(target, &MapState::default(), &edits)?;
                return rounds
                    .write(Save::new(target.clone(), Ok(edits), None))
                    .await;
            }
            Ok(Plan::Form(edits, difference, context)) => (edits, difference, context),
        };
        let mut form = Form {
            target,
            options: &self.options,
            rounds,
            context,
        };
        form.save(&difference, edits).await
    }
}

impl IntoFuture for DocumentWrite {
    type Output = Result<Written, Error>;
    type IntoFuture = OperationFuture<Written>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for DocumentWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DocumentWrite")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .finish_non_exhaustive()
    }
}

const NOTHING_TO_STORE: &str =
    "all fields are empty, so the document would not exist; give it a value, or use `edit` later";
