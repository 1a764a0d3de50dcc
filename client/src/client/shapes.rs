//! Shows, declares and replaces the shapes of buckets.

use std::sync::Arc;

use super::{AdminRequest, Client};
use crate::error::{Error, ErrorKind};
use crate::notice::Notice;
use wire::{BucketChange, Confirmation, FieldPath, IndexedValue, Shape, ValueOrder, ValueType};

impl Client {
    /// Returns the [shape](super::NewBucket::documents) of a bucket, if it has one. Any right on
    /// the bucket is enough.
    ///
    /// # Errors
    /// If there is no such bucket, or no node answers.
    pub async fn shape(&self, bucket: &str) -> Result<Option<Arc<Shape>>, Error> {
        self.core.shape(bucket).await
    }

    /// Replaces or removes the shape of a bucket, and changes no document. A program that starts
    /// later unites its own shape with this one. It needs the right `manage`.
    pub fn replace_shape(&self, bucket: &str, shape: Option<&Shape>) -> AdminRequest<Confirmation> {
        let json = shape.map(Shape::to_string);
        self.change_bucket(bucket, BucketChange::ReplaceShape(json))
    }

    /// Like [`shape`](Self::shape), but the answer may be a tenth of a second old.
    #[doc(hidden)]
    pub async fn recent_shape(&self, bucket: &str) -> Result<Option<Arc<Shape>>, Error> {
        self.core.recent_shape(bucket).await
    }

    /// Returns a clone that refuses the writes which do not fit the shape of their bucket.
    #[doc(hidden)]
    #[must_use]
    pub fn applying_shapes(&self) -> Self {
        Self {
            core: self.core.applying_shapes(),
            tls: Arc::clone(&self.tls),
        }
    }

    /// Works like [`unite_shape`](Self::unite_shape), but a failure is only a notice.
    #[doc(hidden)]
    pub async fn declare_shape(&self, bucket: &str, shape: &Shape) -> Option<Notice> {
        self.unite_shape(bucket, shape)
            .await
            .unwrap_or_else(|error| {
                let (bucket, reason) = (bucket.to_owned(), error.to_string());
                Some(Notice::ShapeSkipped { bucket, reason })
            })
    }

    /// Unites the shape of a bucket with another, and reports the fields that are untyped because
    /// of a conflict. A shape that adds nothing needs neither `manage` nor a majority.
    #[doc(hidden)]
    pub async fn unite_shape(&self, bucket: &str, shape: &Shape) -> Result<Option<Notice>, Error> {
        let with_own = |known: Option<Arc<Shape>>| {
            let known = known.map(Arc::unwrap_or_clone).into_iter();
            known.fold(shape.clone(), Shape::united)
        };
        let mut known = self.shape_of_new(bucket).await?;
        let united = with_own(known.clone()).to_string();
        if known.as_ref().is_none_or(|it| it.to_string() != united) {
            let change = BucketChange::UniteShape(shape.to_string());
            self.change_bucket(bucket, change).await?;
            // Another program may have declared its shape meanwhile.
            known = self.shape(bucket).await.unwrap_or(known);
        }
        let fields = shape.untyped_in(&with_own(known));
        let bucket = bucket.to_owned();
        Ok((!fields.is_empty()).then_some(Notice::ShapeConflict { bucket, fields }))
    }

    /// Returns the order of an index for which the caller names none.
    #[doc(hidden)]
    pub async fn default_order(
        &self,
        bucket: &str,
        name: &FieldPath,
        field: &FieldPath,
    ) -> Result<ValueOrder, Error> {
        let Some(shape) = self.shape_of_new(bucket).await? else {
            return Ok(ValueOrder::Text);
        };
        // A program repeats the creation at every start, whatever has become of the shape since.
        let indexes = self.indexes(bucket).await?;
        let existing = indexes.iter().find(|index| index.name == *name);
        Ok(match (existing, shape.at(field.names()).value_type()) {
            (Some(index), _) if index.value == IndexedValue::Whole(ValueOrder::Numbers) => {
                ValueOrder::Numbers
            }
            (None, Some(ValueType::Integer(..) | ValueType::Number)) => ValueOrder::Numbers,
            _ => ValueOrder::Text,
        })
    }

    /// The bucket may be so new that only other nodes know it.
    async fn shape_of_new(&self, bucket: &str) -> Result<Option<Arc<Shape>>, Error> {
        match self.shape(bucket).await {
            Err(error) if error.kind() == ErrorKind::UnknownBucket => Ok(None),
            shape => shape,
        }
    }
}
