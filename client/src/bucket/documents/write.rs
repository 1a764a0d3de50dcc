//! Creations and web forms: the writes whose edits follow from their arguments alone, and which
//! can therefore have an idempotency key.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::change::Change;
use super::form::Form;
use super::mapping::{Difference, Rules, encode, reader};
use super::save::Save;
use super::warnings;
use crate::answers::Written;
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
    plan: Result<Plan, Error>,
    options: WriteOptions,
}

enum Plan {
    Creation(Change),
    Form(Vec<Edit>, Box<Difference>, Context),
}

impl DocumentWrite {
    pub(super) fn of_creation<T: Serialize + DeserializeOwned>(
        target: KeyTarget,
        value: &T,
    ) -> Self {
        let change = Change::of_creation(&target, encode(value), reader::<T>());
        Self::new(target, change.map(Plan::Creation))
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
        let plan = plan.map_err(|mismatch| mismatch.into_error(&target, "saved"));
        Self::new(target, plan)
    }

    fn new(target: KeyTarget, plan: Result<Plan, Error>) -> Self {
        Self {
            options: WriteOptions::new(target.client.profile()),
            target,
            plan,
        }
    }

    write_options!(options, target);

    async fn run(self) -> Result<Written, Error> {
        let (edits, difference, context) = match self.plan? {
            Plan::Creation(change) => {
                return Save::of_options(self.target, change, self.options).await;
            }
            Plan::Form(edits, difference, context) => (edits, difference, context),
        };
        let form = Form {
            target: &self.target,
            options: &self.options,
            deadline: self.target.deadline(self.options.timeout),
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
