//! Replaces whatever a key holds with one struct.

use std::fmt;

use super::mapping::{Fields, Mismatch, Reader, check_size, replacement};
use super::rounds::Rounds;
use super::save::Save;
use crate::answers::{ReadAnswer, Written};
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operations::{WriteOptions, quorum_and_ttl_options};

/// The replacement of a document, which runs when awaited. It reads the key, and writes only if
/// the key is still unchanged. Otherwise it starts again, until its timeout.
#[must_use = "nothing is replaced until this is awaited"]
pub struct Replace {
    target: KeyTarget,
    wanted: Result<Fields, Mismatch>,
    read: Reader,
    options: WriteOptions,
}

impl Replace {
    pub(super) fn new(target: KeyTarget, wanted: Result<Fields, Mismatch>, read: Reader) -> Self {
        Self {
            options: WriteOptions::new(target.client.profile()),
            target,
            wanted,
            read,
        }
    }

    quorum_and_ttl_options!(options, target);
}

impl IntoFuture for Replace {
    type Output = Result<Written, Error>;
    type IntoFuture = OperationFuture<Written>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let target = &self.target;
            let unsavable = |mismatch: Mismatch| mismatch.into_error(target, "saved");
            let wanted = self.wanted.map_err(unsavable)?;
            let mut rounds = Rounds::new(target, &self.options);
            rounds.take_turn().await?;
            loop {
                let stored = rounds.read(None, ReadAnswer::map).await?;
                let edits = replacement(stored.value(), &wanted, self.read).map_err(unsavable)?;
                check_size(target, stored.value(), &edits)?;
                let save = Save::new(target.clone(), Ok(edits), Some(stored.context().clone()));
                match rounds.write(save.only_if_unchanged()).await {
                    Ok(written) => return Ok(written),
                    Err(error) => rounds.handle_failure(error).await?,
                }
            }
        })
    }
}

impl fmt::Debug for Replace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replace")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .finish_non_exhaustive()
    }
}
