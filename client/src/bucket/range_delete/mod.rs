//! Deletes a range of keys, page by page.
