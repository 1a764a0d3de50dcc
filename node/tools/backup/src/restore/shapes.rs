//! Gives a bucket the shape that the backup has saved. A live shape stays, because the running
//! programs have declared it.

use super::targets::Target;
use super::{Event, Restore};
use crate::error::{Error, persist};
use starling::{ErrorKind, Shape};

impl Restore<'_> {
    /// The keys do not depend on the shape, so the restore continues if the cluster refuses it.
    pub(super) async fn declare_shape(&self, target: &Target) -> Result<(), Error> {
        let name = &target.name;
        let Some(json) = &target.saved.shape else {
            return Ok(());
        };
        if target.exists() && persist(|_| self.client.shape(name)).await?.is_some() {
            return Ok(());
        }
        let reason = match json.parse::<Shape>() {
            Ok(shape) => match persist(|_| self.client.unite_shape(name, &shape)).await {
                Err(Error::Cluster(error))
                    if matches!(error.kind(), ErrorKind::BadRequest | ErrorKind::Denied) =>
                {
                    error.to_string()
                }
                declared => return declared.map(drop),
            },
            Err(error) => error.to_string(),
        };
        (self.observer)(Event::Notice(&format!(
            "the shape of bucket {name} is not restored ({reason}); the keys do not depend on it: \
             start a program that declares it, or use `starling bucket shape`"
        )));
        Ok(())
    }
}
