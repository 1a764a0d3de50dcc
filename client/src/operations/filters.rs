//! The filters of a pager, and the bound on the work that they cause.

use std::fmt;
use std::time::Duration;

use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use wire::{Filter, MAX_FILTERS, Part, State};

/// The test of one filter.
pub(crate) struct Predicate {
    /// Passes at least the same documents, by their stored values alone.
    pub(crate) for_nodes: Option<Filter>,
    pub(crate) passes: Box<Test>,
}

type Test = dyn Fn(&State) -> bool + Send + Sync;

/// The filters that every entry of a pager passes.
#[derive(Default)]
pub(crate) struct Filters {
    predicates: Vec<Predicate>,
    /// The first filter that was refused.
    refusal: Option<Error>,
    /// `None` until the pager has begun to read.
    effort: Option<Effort>,
}

/// The work for one page, one entry or one count.
struct Effort {
    is_page: bool,
    begun: Duration,
    timeout: Duration,
    examined: usize,
}

impl Filters {
    pub(crate) fn add(&mut self, predicate: Result<Predicate, String>) {
        let problem = match predicate {
            _ if self.effort.is_some() => HAS_BEGUN.to_owned(),
            _ if self.predicates.len() == MAX_FILTERS => {
                format!("there are more than {MAX_FILTERS} filters; leave some out")
            }
            Ok(predicate) => return self.predicates.push(predicate),
            Err(problem) => problem,
        };
        let message = format!("the filter is refused, and nothing was read: {problem}");
        (self.refusal).get_or_insert_with(|| Error::local(ErrorKind::BadRequest, message));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.predicates.is_empty()
    }

    pub(crate) fn pass(&self, document: &State) -> bool {
        self.predicates.iter().all(|it| (it.passes)(document))
    }

    /// Returns the filters by which a node can leave out documents.
    pub(crate) fn for_nodes(&self, target: &KeyTarget) -> Vec<Filter> {
        let filters = self.predicates.iter().filter_map(|it| it.for_nodes.clone());
        let filters = Vec::from_iter(filters.filter(|_| target.client.has_format_10()));
        wire::check_filters(&filters).map_or(Vec::new(), |()| filters)
    }

    /// Returns the part of a map to read, which is all of it unless the map fails a filter.
    pub(crate) fn part(&self, target: &KeyTarget) -> Part {
        let filters = Some(self.for_nodes(target)).filter(|filters| !filters.is_empty());
        filters.map_or(Part::Whole, Part::Passing)
    }

    /// Begins the work for a page, or else for one entry or a count.
    pub(super) fn begin(
        &mut self,
        is_page: bool,
        now: Duration,
        timeout: Duration,
    ) -> Result<(), Error> {
        self.effort = Some(Effort {
            is_page,
            begun: now,
            timeout,
            examined: 0,
        });
        self.refusal.clone().map_or(Ok(()), Err)
    }

    /// Counts documents that were tested.
    pub(crate) fn spend(&mut self, documents: usize) {
        if let Some(effort) = &mut self.effort {
            effort.examined += documents;
        }
    }

    /// Returns whether another request may follow. A page ends early, and other work fails at its
    /// timeout. Either makes some progress first.
    pub(crate) fn may_go_on(&self, target: &KeyTarget) -> Result<bool, Error> {
        let effort = self.effort.as_ref();
        let Some(effort) = effort.filter(|it| it.examined > 0 && !self.is_empty()) else {
            return Ok(true);
        };
        let spent = target.client.clock().now().saturating_sub(effort.begun);
        if effort.is_page {
            return Ok(effort.examined < EXAMINED_PER_PAGE && spent < effort.timeout / 2);
        } else if spent < effort.timeout {
            return Ok(true);
        }
        let message = format!(
            "the filters have used up the timeout of {} ms; no document was skipped: call again to \
             continue, raise the timeout, or find by an index",
            effort.timeout.as_millis()
        );
        Err(Error::local(ErrorKind::Timeout, message))
    }
}

impl From<Filter> for Predicate {
    fn from(filter: Filter) -> Self {
        Self {
            for_nodes: Some(filter.clone()),
            passes: Box::new(move |document| filter.passes(document)),
        }
    }
}

impl fmt::Debug for Filters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Filters")
            .field(&self.predicates.len())
            .finish()
    }
}

/// A page ends after about so many documents, however few have passed.
const EXAMINED_PER_PAGE: usize = 10_000;
const HAS_BEGUN: &str = "entries were already read; set all filters first";
