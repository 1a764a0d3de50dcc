//! Lets reads of different keys share requests.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::Query;
use wire::Part;

impl<T> Query<T> {
    /// Fetches the answers of many reads with few requests. A read that has its answer afterwards
    /// ends at once when it is awaited. The others, such as reads in a session and reads of large
    /// keys, are then sent alone, with the rest of their timeout.
    ///
    /// The answers take a few KiB for each read at most, whatever the keys hold.
    #[doc(hidden)]
    pub async fn read_together(queries: &mut [Self]) {
        let mut classes: Vec<Vec<&mut Self>> = Vec::new();
        for query in queries.iter_mut().filter(|query| query.may_share()) {
            match classes.iter_mut().find(|class| class[0].is_like(query)) {
                Some(class) => class.push(query),
                None => classes.push(vec![query]),
            }
        }
        classes.retain(|class| class.len() > 1);
        join_all(classes.into_iter().map(Self::read_alike)).await;
    }

    /// Returns whether [`read_together`](Self::read_together) has fetched the answer.
    pub(crate) fn is_answered(&self) -> bool {
        self.answer.is_some()
    }

    /// Takes time that has passed from the timeout.
    pub(crate) fn after(mut self, spent: Duration) -> Self {
        self.timeout = Some(self.time_left().saturating_sub(spent));
        self
    }

    async fn read_alike(mut class: Vec<&mut Self>) {
        let client = Arc::clone(&class[0].target.client);
        let (read, timeout) = (
            class[0].request(class[0].part.clone()),
            class[0].time_left(),
        );
        let keys = Vec::from_iter(class.iter().map(|query| &query.target.key));
        let begun = client.clock().now();
        for (place, node, response) in client.read_many(&read, &keys, timeout).await {
            class[place].answer = Some(Box::new((node, response)));
        }
        // Any further time was spent in the client's queues, which does not count.
        let spent = client.clock().now().saturating_sub(begun).min(timeout / 2);
        for query in class {
            query.timeout = Some(timeout.saturating_sub(spent));
        }
    }

    fn time_left(&self) -> Duration {
        let default = || self.target.client.profile().default_timeout();
        self.timeout.unwrap_or_else(default)
    }

    fn may_share(&self) -> bool {
        matches!(self.part, Part::Whole | Part::Passing(_) | Part::Element(_) | Part::Excerpt(_))
            // Until a client has connected, it does not know which keys have the same owners.
            && !self.target.client.map().is_placeholder()
            && self.target.session.is_none()
            && !self.is_local
            && self.node.is_none()
            && self.check().is_ok()
    }

    /// Returns whether two reads that may share a request differ only in their keys.
    fn is_like(&self, other: &Self) -> bool {
        let options = |query: &Self| {
            let quorum = (query.r, query.pr, query.target.scope);
            let guarantees = (query.is_monotonic, query.durability, query.precedes_removal);
            (query.kind, quorum, guarantees, query.timeout)
        };
        let (mine, theirs) = (&self.target, &other.target);
        Arc::ptr_eq(&mine.client, &theirs.client)
            && options(self) == options(other)
            && (&mine.bucket, &mine.path, &self.part) == (&theirs.bucket, &theirs.path, &other.part)
    }
}
