//! Finds the item at one end of a list, beside which a push inserts.
//!
//! An empty page is not the end. An item that has expired, or whose removal one owner has missed,
//! counts towards the limit of a page, and is then left out.

use std::ops::ControlFlow;

use serde_bytes::ByteBuf;

use crate::{Item, Page};
use ring::mutant;

/// The search for the first or the last item of a list.
#[derive(Debug, Clone)]
pub struct EndSearch {
    page: Page,
}

impl EndSearch {
    /// Begins at the front of the list, or at its back.
    #[must_use]
    pub fn new(is_back: bool) -> Self {
        let page = Page {
            reverse: is_back,
            limit: 1,
            ..Page::default()
        };
        Self { page }
    }

    /// Returns the page to read next.
    #[must_use]
    pub fn page(&self) -> Page {
        self.page.clone()
    }

    /// Handles the items and the cursor of that page. Breaks with the position of the item at the
    /// end, or with `None` if the list is empty.
    pub fn handle_page(
        &mut self,
        items: &[Item],
        next: Option<ByteBuf>,
    ) -> ControlFlow<Option<ByteBuf>> {
        let found = items.first().map(|item| item.position.clone());
        mutant!(EmptyPageEndsList => return ControlFlow::Break(found));
        if found.is_some() || next.is_none() {
            return ControlFlow::Break(found);
        }
        self.page.cursor = next;
        self.page.limit = self.page.limit.saturating_mul(4).min(LONGEST_PAGE);
        ControlFlow::Continue(())
    }
}

/// Pages grow, so that a long run of hidden items takes few requests.
const LONGEST_PAGE: u32 = 1_000;
