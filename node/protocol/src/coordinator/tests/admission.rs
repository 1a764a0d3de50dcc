//! Tests that a write gives up its slot, however the write ends.

use super::{HERE, PATIENCE, moment, ring, vnode};
use crate::base::command::{Action, Command};
use crate::base::keys::KeyPrefix;
use crate::coordinator::{
    ClientOperation, Coordinator, CoordinatorConfig, Effect, OperationError, OperationResult,
    WriteOperation,
};
use crate::node::batch::Output;
use crdt::Context;
use crdt::OpId;
use ring::{BucketId, Token};
use wire::{Durability, Scope};

#[test]
fn a_write_that_loses_its_vnode_before_a_clock_query_frees_its_slot() {
    let config = CoordinatorConfig {
        operations: 1,
        ..CoordinatorConfig::default()
    };
    let mut coordinator = Coordinator::new(HERE, config);
    let now = moment(0);
    for ticket in 1..=2 {
        let id = OpId {
            client: 1,
            sequence: ticket,
        };
        let key = KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"");
        let command = Command::single(key, Action::Increment(1), Context::default(), id);
        let write = WriteOperation {
            vnode: vnode(),
            command: command.clone(),
            w: 1,
            pw: 0,
            scope: Scope::Local,
            sloppy: false,
            durability: Durability::Wal,
            session: None,
            insists: false,
            deadline: now.time.after(PATIENCE),
        };
        coordinator.set_ring(ring());
        coordinator.handle_operation(now, ticket, ClientOperation::Write(write));
        coordinator.set_ring(None);
        let command = Box::new(command);
        coordinator.handle_output(now, Output::Unheard { ticket, command });

        let last = std::iter::from_fn(|| coordinator.poll_effect()).last();
        let Some(Effect::Finished { result, .. }) = last else {
            panic!("the write has not ended: {last:?}")
        };
        assert_eq!(
            result,
            OperationResult::Written(Err(OperationError::NotOwner))
        );
    }
}
