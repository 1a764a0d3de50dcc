//! The shapes of buckets, for the gateway and the commands, which apply them to every request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::{CallOptions, ClientCore, Route};
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use wire::{Edit, Outcome, Request, Response, Shape};

/// The last answer for each bucket that exists.
pub(super) type KnownShapes = Mutex<BTreeMap<String, KnownShape>>;

#[derive(Clone)]
pub(super) struct KnownShape {
    asked_at: Duration,
    shape: Option<Arc<Shape>>,
}

impl ClientCore {
    /// Returns a core of the same client that refuses the edits which do not fit a bucket's shape.
    pub(crate) fn applying_shapes(self: &Arc<Self>) -> Arc<Self> {
        Arc::new(Self {
            applies_shapes: true,
            ..self.derived()
        })
    }

    /// Asks a node for the shape of a bucket.
    pub(crate) async fn shape(self: &Arc<Self>, bucket: &str) -> Result<Option<Arc<Shape>>, Error> {
        let (name, asked_at) = (bucket.to_owned(), self.clock.now());
        let options = CallOptions::read(Route::Any, None);
        let reply = self.call(options, Request::ShowBucket { name }).await?;
        let (Response::BucketDetails(details) | Response::ExpiringBucket(details, _)) =
            reply.response
        else {
            return Err(Error::unexpected(reply.node, Outcome::NotApplied));
        };
        let shape = details.shape.map(|json| json.parse().map(Arc::new));
        let unexpected = |_newer| Error::unexpected(reply.node, Outcome::NotApplied);
        let shape = shape.transpose().map_err(unexpected)?;
        let known = KnownShape { asked_at, shape };
        lock(&self.shapes).insert(bucket.to_owned(), known.clone());
        Ok(known.shape)
    }

    /// Returns the shape that a node has shown a moment ago.
    pub(crate) async fn recent_shape(
        self: &Arc<Self>,
        bucket: &str,
    ) -> Result<Option<Arc<Shape>>, Error> {
        let known = lock(&self.shapes).get(bucket).cloned();
        match known.filter(|it| self.clock.now().saturating_sub(it.asked_at) < TRUSTED_FOR) {
            Some(known) => Ok(known.shape),
            None => self.shape(bucket).await,
        }
    }

    /// Returns whether a write with this edit needs [`check_shape`](Self::check_shape).
    pub(crate) fn must_check(&self, edit: &Edit) -> bool {
        self.applies_shapes && !edit.path.is_empty()
    }

    pub(crate) async fn check_shape(
        self: &Arc<Self>,
        bucket: &str,
        edits: &[&Edit],
    ) -> Result<(), Error> {
        let Some(shape) = self.recent_shape(bucket).await? else {
            return Ok(());
        };
        let checked = edits.iter().try_for_each(|edit| shape.check(edit));
        checked.map_err(|misfit| {
            let message = format!(
                "{misfit}; nothing was written: see `starling bucket shape {bucket}` for the types \
                 of all fields"
            );
            Error::local(ErrorKind::BadRequest, message)
        })
    }
}

/// A busy gateway asks ten times a second, and a new shape applies at once as people see it.
const TRUSTED_FOR: Duration = Duration::from_millis(100);
