//! Loads: one write of many keys in a vnode, which shares the cost of an operation among them.

use std::collections::BTreeSet;
use std::num::NonZeroU8;

use serde_bytes::ByteBuf;

use super::accepted::Accepted;
use super::client_api::ClientApi;
use super::edits::edits;
use super::expiry::Ttls;
use super::failure;
use super::write::{check_cost, digest_of, op_id};
use crate::coordinator::ClientOperation;
use crate::vnode::core::{Command, Target};
use common::time::Moment;
use crdt::Context;
use crdt::dots::DotSet;
use wire::{Failure, LimitError, LoadRequest, Siblings, WriteItem};

impl ClientApi {
    pub(super) fn accept_load(&self, now: Moment, load: LoadRequest) -> Result<Accepted, Failure> {
        load.check().map_err(|error| failure::of_limit(&error))?;

        let LoadRequest {
            mut first,
            others,
            ttls_ms,
            is_plain,
        } = load;
        first.sloppy = Some(false);
        let bucket = first.bucket.clone();
        let id = op_id(first.operation);
        let ttl_ms = first.ttl_ms;
        let only_if_current = first.items.iter().any(|item| item.only_if_current);
        let mut accepted = self.accept_write(now, first)?;
        let Accepted::Operation {
            operation: ClientOperation::Write(write),
            ..
        } = &mut accepted
        else {
            return Ok(accepted);
        };
        let command = &mut write.command;
        command.digest = digest_of(&(command.digest, &others))?;
        if !ttls_ms.is_empty() {
            let of_first = command.ttl_ms.filter(|_| ttls_ms.len() == others.len());
            command.target_ttls_ms =
                vec![of_first.ok_or_else(failure::mixed_ttls)?; command.targets.len()];
            command.target_ttls_ms.extend(&ttls_ms);
            command.digest = digest_of(&(command.digest, &ttls_ms))?;
        }
        for (at, (key, mut changes)) in others.into_iter().enumerate() {
            let own_ms = ttls_ms.get(at).copied();
            let location = self.locate_anywhere(&bucket, &key)?;
            if location.vnode != write.vnode {
                return Err(failure::bad_request(
                    &"the keys of a load lie in several partitions of the ring; nothing was \
                      written: send one load for each",
                ));
            }
            self.check_room(location.bucket)?;
            let ttls = Ttls::take(
                location.bucket,
                own_ms.or(ttl_ms),
                &mut changes,
                now.wall_ms,
            )?;
            if ttls.of_versions_ms != own_ms.or(command.ttl_ms) {
                return Err(failure::mixed_ttls());
            }
            let item = WriteItem {
                sort: key.sort,
                edits: changes,
                context: ByteBuf::new(),
                only_if_current: false,
                fingerprint: None,
                excerpt: Vec::new(),
                requirements: Vec::new(),
            };
            command.targets.push(Target {
                edits: edits(&location, item, id)?,
                prefix: location.prefix,
                context: Context::default(),
                has_context: false,
                omitted: DotSet::default(),
                follows_removal: false,
                keeps_ttl: false,
                only_if_current,
                fingerprint: None,
                requirements: Vec::new(),
                expiry: ttls.of_key,
                siblings: location.bucket.siblings,
            });
        }
        check_cost(command)?;
        if !is_plain {
            mark_as_restore(command);
        }
        let keys: BTreeSet<_> = command
            .targets
            .iter()
            .map(|target| &target.prefix)
            .collect();
        if keys.len() < command.targets.len() {
            return Err(failure::of_limit(&LimitError::RepeatedKey));
        }
        Ok(accepted)
    }
}

fn mark_as_restore(command: &mut Command) {
    command.is_restore = true;
    for target in &mut command.targets {
        // A restore has just deleted what it cannot lower, perhaps through another owner.
        target.follows_removal = true;
        // A backup may have more siblings than its bucket allows by now.
        if let Siblings::Keep(at_most) = &mut target.siblings {
            *at_most = NonZeroU8::MAX;
        }
    }
}
