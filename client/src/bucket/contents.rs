//! The full contents of a key, as changes that create the same contents elsewhere. This is how data
//! is copied to another cluster.

use std::fmt;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::handle::Bucket;
use crate::call::{CallOptions, Route};
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::operations::{Draft, Plain, Write, read_options};
use wire::{Content, ContentsRequest, Edit, Key, Kind, Mutation, Outcome, Request, Response};

/// The contents of a key, page by page. Call [`next_page`](Contents::next_page) until it returns
/// `None`.
///
/// Each piece is a change with its own expiry. Applied to an empty key of another bucket by
/// [`Bucket::change_all`], the pieces create the same contents, including the parts that a read
/// does not show, such as the registers of a sketch. If the key expires as a whole,
/// each page begins with the change that says when.
///
/// ```no_run
/// # async fn run(from: starling::Bucket, to: starling::Bucket) -> Result<(), starling::Error> {
/// let mut contents = from.contents("today", starling::Kind::Sketch);
/// while let Some(page) = contents.next_page().await? {
///     to.change_all("today", page.into_iter().map(|content| content.edit)).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is read until `next_page` is called"]
pub struct Contents {
    target: KeyTarget,
    kind: Kind,
    r: Option<u8>,
    timeout: Option<Duration>,
    cursor: Option<ByteBuf>,
    is_finished: bool,
}

impl Bucket {
    /// Reads the full contents of a key, in a form that can be written to another bucket.
    #[doc(hidden)]
    pub fn contents(&self, key: impl Into<Key>, kind: Kind) -> Contents {
        let target = self.target(key);
        let r = target.client.profile().default_r();
        Contents {
            target,
            kind,
            r,
            timeout: None,
            cursor: None,
            is_finished: false,
        }
    }

    /// Makes several changes of a key of any kind in one write, like [`change`](Bucket::change).
    #[doc(hidden)]
    pub fn change_all(
        &self,
        key: impl Into<Key>,
        edits: impl IntoIterator<Item = Edit>,
    ) -> Write<Plain> {
        Write::of_draft(self.target(key), Draft::new(edits.into_iter().collect()))
    }

    /// Lets an insertion into a list append to the last item that `r` replicas have. Any other
    /// change stays as it is. Send the same result again in a retry.
    ///
    /// # Errors
    /// As for a read.
    #[doc(hidden)]
    pub async fn move_to_end(
        &self,
        key: &Key,
        edit: &mut Edit,
        r: Option<u8>,
    ) -> Result<(), Error> {
        let Mutation::Insert { after, .. } = &mut edit.mutation else {
            return Ok(());
        };
        let list = match edit.path.split_last() {
            None => self.list(key),
            Some((name, maps)) => {
                let map = maps.iter().fold(self.map(key), |map, name| map.map(name));
                map.list(name)
            }
        };
        let scan = list.scan().reverse().page_size(1);
        let last = r
            .into_iter()
            .fold(scan, |scan, r| scan.r(r))
            .try_next()
            .await?;
        *after = last.map(|item| ByteBuf::from(item.position.as_bytes()));
        Ok(())
    }
}

impl Contents {
    read_options!(target.scope);

    /// Returns the next pieces, or `None` at the end. An empty key has none.
    ///
    /// # Errors
    /// As for a read. After an error the next call requests the same page again.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Content>>, Error> {
        while !self.is_finished {
            let page = self.fetch().await?;
            if !page.is_empty() {
                return Ok(Some(page));
            }
        }
        Ok(None)
    }

    async fn fetch(&mut self) -> Result<Vec<Content>, Error> {
        self.target.key.check()?;
        let options = CallOptions::read(Route::Owners, self.timeout);
        let request = Request::Contents(ContentsRequest {
            bucket: self.target.bucket.clone(),
            kind: self.kind,
            key: self.target.key.clone(),
            cursor: self.cursor.clone(),
            r: self.r,
            scope: self.target.scope,
            timeout_ms: 0,
        });
        let reply = self.target.client.call(options, request).await?;
        let Response::Contents(response) = reply.response else {
            return Err(Error::unexpected(reply.node, Outcome::NotApplied));
        };
        self.is_finished = response.next.is_none();
        self.cursor = response.next;
        Ok(response.contents)
    }
}

impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Contents")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .field("kind", &self.kind)
            .field("is_finished", &self.is_finished)
            .finish_non_exhaustive()
    }
}
