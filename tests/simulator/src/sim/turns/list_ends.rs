//! Pushes and pops of a lone caller, which first reads the end of its list as the client does.

use std::ops::ControlFlow;

use fastrand::Rng;

use super::requests::Wish;
use crate::one_copy::ListEnd;
use wire::{Edit, EndSearch, Item, Kind, Mutation, Part, ReadRequest, ReadResponse, State};

/// The change of a list in one turn.
#[derive(Debug)]
pub(super) struct ListChange {
    pub(super) end: ListEnd,
    /// The item at the end is removed, unless the list is empty.
    pops: bool,
    /// `None` once the end is found.
    search: Option<EndSearch>,
    found: Option<Item>,
}

impl ListChange {
    /// Decides what the insertion of a wish does. Returns `None` if the wish has no insertion.
    pub(super) fn draw(wish: &Wish, random: &mut Rng) -> Option<Self> {
        wish.edits.iter().find(|edit| is_insertion(edit))?;
        let is_back = random.bool();
        Some(Self {
            end: if is_back {
                ListEnd::Back
            } else {
                ListEnd::Front
            },
            pops: random.u32(..4) == 0,
            search: Some(EndSearch::new(is_back)),
            found: None,
        })
    }

    pub(super) fn is_searching(&self) -> bool {
        self.search.is_some()
    }

    /// Turns the read of a whole key into that of the search's next page.
    pub(super) fn select_page(&self, wish: &Wish, read: &mut ReadRequest) {
        let list = wish.edits.iter().find(|edit| is_insertion(edit));
        if let (Some(search), Some(list)) = (&self.search, list) {
            read.path.clone_from(&list.path);
            read.kind = Kind::List;
            read.part = Part::Page(search.page());
        }
    }

    pub(super) fn handle_page(&mut self, page: ReadResponse) {
        if let (Some(search), State::List(items)) = (&mut self.search, page.state)
            && let ControlFlow::Break(position) = search.handle_page(&items, page.next)
        {
            let mut items = items.into_iter();
            self.found = items.find(|item| Some(&item.position) == position.as_ref());
            self.search = None;
        }
    }

    /// Aims the insertion among `edits` at the item that was found, as `name` identifies that item.
    /// Requests name its position, and the model its value.
    pub(super) fn aim(&self, edits: &mut [Edit], name: fn(&Item) -> &[u8]) {
        let insertion = edits.iter_mut().find(|edit| is_insertion(edit));
        let (Some(found), Some(Edit { mutation, .. })) = (&self.found, insertion) else {
            return;
        };
        let found = name(found).to_vec().into();
        match mutation {
            _ if self.pops => *mutation = Mutation::Remove(vec![found]),
            Mutation::Insert { after, .. } if self.end == ListEnd::Back => *after = Some(found),
            Mutation::Insert { before, .. } => *before = Some(found),
            _ => {}
        }
    }
}

fn is_insertion(edit: &Edit) -> bool {
    matches!(edit.mutation, Mutation::Insert { .. })
}
