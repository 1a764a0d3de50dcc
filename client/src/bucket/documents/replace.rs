//! Replaces whatever a key holds with one struct.

use std::fmt;

use super::change::Change;
use super::mapping::{Fields, Mismatch, Reader};
use super::rounds::{Author, DocumentRounds};
use crate::answers::{Found, MapState, Written};
use crate::clock::Deadline;
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operations::rounds::{self, Ending};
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
            let wanted = (self.wanted).map_err(|it| it.into_error(&self.target, "saved"))?;
            let turn = self.target.wait_for_turn(self.options.timeout).await?;
            let author = Replacement(wanted, self.read);
            let mut subject = DocumentRounds::new(self.target, self.options, None, author);
            match rounds::run(&mut subject, &turn).await?.value {
                Ending::Applied(written) => written.into_lowest(),
                _ => unreachable!("a replacement never refuses, and has no name"),
            }
        })
    }
}

struct Replacement(Fields, Reader);

impl Author for Replacement {
    async fn change(
        &mut self,
        target: &KeyTarget,
        stored: Found<MapState>,
        _: Deadline,
    ) -> Result<Option<Vec<Change>>, Error> {
        let Self(wanted, read) = self;
        let change = Change::of_replacement(target, &stored, wanted, *read)?;
        Ok(Some(vec![change]))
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
