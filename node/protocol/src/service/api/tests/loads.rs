//! The bulk writes of a restore.

use super::{accepted, api_of_all_kinds, put, refused, write};
use wire::{FailureKind, LoadRequest, Request};

#[test]
fn a_restore_gives_way_to_other_writes_while_compactions_lag() {
    let mut api = api_of_all_kinds();
    let first = write("value", put());
    let load = Request::Load(LoadRequest {
        first: first.clone(),
        others: Vec::new(),
    });
    accepted(&api, &load);
    api.is_under_pressure = true;
    assert_eq!(refused(&api, &load).kind, FailureKind::Overloaded);
    accepted(&api, &Request::Write(first));
}
