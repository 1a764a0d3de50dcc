//! A page of the newest documents that stays current.
