//! Replaces whatever a key holds with one struct.

use std::fmt;

use super::change::Change;
use super::mapping::{Fields, Mismatch, Reader};
use super::rounds::Rounds;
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
            let wanted = self.wanted.map_err(|it| it.into_error(target, "saved"))?;
            let mut rounds = Rounds::new(target, &self.options);
            rounds.take_turn().await?;
            loop {
                let stored = rounds.read(None, ReadAnswer::map).await?;
                let change = Change::of_replacement(target, &stored, &wanted, self.read)?;
                match rounds.write(change).await {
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
