//! Creates, lists and drops secondary indexes.

use std::time::Duration;

use super::{AdminRequest, Client};
use crate::call::Route;
use crate::error::Error;
use crate::key_target::OperationFuture;
use wire::{
    BadFieldPath, BucketChange, Confirmation, FieldPath, Index, IndexOrder, Request, Response,
};

/// An index to create. Await it to declare the index.
#[derive(Debug)]
#[must_use = "the index is not created until this is awaited"]
pub struct NewIndex {
    client: Client,
    bucket: String,
    field: Result<FieldPath, BadFieldPath>,
    order: IndexOrder,
    timeout: Option<Duration>,
}

impl Client {
    /// Declares an index of a register or a set in a bucket of maps. Dots separate the names of
    /// nested fields, as in `address.city`. A new index needs the right `manage`. Repeating the
    /// call is safe, and needs neither that right nor a majority of the nodes.
    ///
    /// The nodes index the existing documents in the background. Until they have finished, a find
    /// waits, and fails with the code `index_building` when its timeout ends.
    ///
    /// An index has only stored values. A document that was last saved by 0.4.0, or before its
    /// struct had the field, may have no value there until its next edit.
    pub fn create_index(&self, bucket: &str, field: &str) -> NewIndex {
        NewIndex {
            client: self.clone(),
            bucket: bucket.to_owned(),
            field: field.parse(),
            order: IndexOrder::Text,
            timeout: None,
        }
    }

    /// Drops the index of a field, and keeps the documents. If there is no such index, the
    /// confirmation says that nothing [is new](Confirmation::is_new).
    pub fn drop_index(&self, bucket: &str, field: &str) -> AdminRequest<Confirmation> {
        let request =
            field
                .parse()
                .map_err(Error::of_field_path)
                .map(|field| Request::ChangeBucket {
                    name: bucket.to_owned(),
                    change: BucketChange::DropIndex(field),
                });
        AdminRequest::change(self, request)
    }

    /// Lists the indexes of a bucket. Any right on the bucket is enough.
    pub fn indexes(&self, bucket: &str) -> AdminRequest<Vec<Index>> {
        let name = bucket.to_owned();
        AdminRequest::new(
            self,
            Request::Indexes { name },
            Route::Any,
            |response| match response {
                Response::Indexes(indexes) => Some(indexes),
                _ => None,
            },
        )
    }
}

impl NewIndex {
    /// Compares the values as numbers, so that 9 comes before 10. Other values are not indexed.
    pub fn numbers(self) -> Self {
        self.order(IndexOrder::Numbers)
    }

    /// Sets how the values are compared. The default is [`IndexOrder::Text`].
    pub fn order(self, order: IndexOrder) -> Self {
        Self { order, ..self }
    }

    /// Sets how long the request may take, all attempts together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl IntoFuture for NewIndex {
    type Output = Result<Confirmation, Error>;
    type IntoFuture = OperationFuture<Confirmation>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let index = Index {
                field: self.field.map_err(Error::of_field_path)?,
                order: self.order,
            };
            let request = self
                .client
                .change_bucket(&self.bucket, BucketChange::CreateIndex(index));
            self.timeout
                .into_iter()
                .fold(request, AdminRequest::timeout)
                .await
        })
    }
}
