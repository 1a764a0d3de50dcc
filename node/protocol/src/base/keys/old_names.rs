//! The names that public methods had in earlier releases.

use super::{KeyPrefix, RowKey};
use crdt::window::WindowId;

#[doc(hidden)]
impl KeyPrefix {
    #[must_use]
    pub fn window(&self, id: WindowId) -> RowKey {
        self.lifetime(id)
    }
}

#[doc(hidden)]
impl RowKey {
    #[must_use]
    pub fn window(&self) -> Option<WindowId> {
        self.lifetime()
    }

    #[must_use]
    pub fn window_of_share(&self) -> Option<WindowId> {
        self.lifetime_of_share()
    }

    #[must_use]
    pub fn in_window(self, id: Option<WindowId>) -> Self {
        self.in_lifetime(id)
    }
}
