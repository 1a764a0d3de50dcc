//! Strong keys and leases: from a client's request to a command, and back.

use xxhash_rust::xxh3::Xxh3Default;

use super::accepted::{Accepted, Answer};
use super::client_api::ClientApi;
use super::failure::{self, Work};
use super::location::deadline;
use super::write::op_id;
use crate::base::keys::KeyPrefix;
use crate::base::messages::StrongCommand;
use crate::coordinator::{ClientOperation, OperationError, StrongOperation};
use common::time::Moment;
use wire::{
    Content, ContentsRequest, ContentsResponse, Edit, Failure, Kind, LeaseAction, MAX_LEASE_MS,
    MAX_LONG_STRONG_TTL_MS, MIN_LEASE_MS, Mutation, OperationId, Precondition, Response,
    StrongAction, StrongRequest, StrongResponse, StrongTtl,
};

impl ClientApi {
    pub(super) fn accept_strong(
        &self,
        now: Moment,
        request: StrongRequest,
    ) -> Result<Accepted, Failure> {
        let work = if request.action.is_read() {
            Work::Read
        } else {
            Work::Write
        };
        let operation = self.strong_operation(now, request)?;
        Ok(Accepted::operation(operation, Answer::Strong(work)))
    }

    /// Reads a strong key for an export. Its rows would also show proposals that lose.
    pub(super) fn accept_strong_contents(
        &self,
        now: Moment,
        contents: &ContentsRequest,
    ) -> Result<Accepted, Failure> {
        if contents.r.is_some() {
            return Err(failure::strong_without_r());
        }
        let get = StrongRequest {
            bucket: contents.bucket.clone(),
            key: contents.key.clone(),
            action: StrongAction::Get,
            operation: OperationId {
                client: (0, 0),
                sequence: 0,
            },
            age_ms: 0,
            timeout_ms: contents.timeout_ms,
        };
        Ok(Accepted::operation(
            self.strong_operation(now, get)?,
            Answer::StrongContents(now),
        ))
    }

    fn strong_operation(
        &self,
        now: Moment,
        request: StrongRequest,
    ) -> Result<ClientOperation, Failure> {
        request.check().map_err(|error| failure::of_limit(&error))?;
        let location = self.locate(&request.bucket, &request.key)?;
        if !location.bucket.is_strong() {
            return Err(failure::not_strong(location.bucket));
        }
        if let StrongAction::Lease(LeaseAction::Acquire { ttl_ms, .. }) = request.action
            && !(MIN_LEASE_MS..=MAX_LEASE_MS).contains(&ttl_ms)
        {
            return Err(failure::bad_request(&format_args!(
                "a lease of {ttl_ms} ms is out of range; nothing was done: allow 1 second to 1 hour"
            )));
        }
        check_ttl(&request.action)?;
        if let StrongAction::Write { value: Some(_), .. } = request.action {
            self.check_room(location.bucket)?;
        }
        let tokens = &location.cluster.tokens;
        let command = StrongCommand {
            vnode: location.vnode,
            operation: tokens.operation_in(location.bucket.storage_id(), op_id(request.operation)),
            digest: match request.operation.sequence {
                OperationId::UPDATE_ROUND => 0,
                _ => digest(&location.prefix, &request.action),
            },
            prefix: location.prefix,
            action: request.action,
            age_ms: request.age_ms,
        };
        Ok(ClientOperation::Strong(StrongOperation {
            command: Box::new(command),
            deadline: deadline(now, request.timeout_ms)?,
        }))
    }
}

fn check_ttl(action: &StrongAction) -> Result<(), Failure> {
    let (StrongAction::Write { value, .. }, Some(ttl)) = (action, action.ttl()) else {
        return Ok(());
    };
    let is_in_range = match ttl {
        StrongTtl::After(ttl_ms) => (1..=MAX_LONG_STRONG_TTL_MS).contains(&ttl_ms),
        StrongTtl::Keep => true,
    };
    if value.is_none() || !is_in_range {
        return Err(failure::bad_request(
            &"a strong key takes a time to live of 1 ms to 366 days, and only with a value; \
              nothing was written: choose another time to live, or none",
        ));
    }
    Ok(())
}

/// Returns a strong key as the change that would create it.
pub(super) fn contents(
    now: Moment,
    done: Result<StrongResponse, OperationError>,
) -> Result<Response, Failure> {
    let response = done.map_err(|error| failure::of_operation(error, Work::Read))?;
    let ttl_ms = response.ttl_ms();
    let value = match response {
        StrongResponse::Entry { value, .. } => value,
        _ => None,
    };
    let put = |value| Content {
        edit: Edit::of_key(Kind::Value, Mutation::Put(value)),
        expires_ms: ttl_ms.map(|ttl_ms| now.wall_ms.saturating_add(ttl_ms)),
    };
    Ok(Response::Contents(ContentsResponse {
        contents: value.map(put).into_iter().collect(),
        next: None,
        answered: 0,
    }))
}

/// Returns a hash of a write, by which a vnode notices that its id is used for another one.
fn digest(prefix: &KeyPrefix, action: &StrongAction) -> u32 {
    let StrongAction::Write {
        value,
        condition,
        ttl_ms,
        ..
    } = action
    else {
        return 0;
    };
    let (kind, version) = match *condition {
        Precondition::None => (0, 0),
        Precondition::Absent => (1, 0),
        Precondition::Version(version) => (2, version),
    };
    let mut hasher = Xxh3Default::new();
    hasher.update(prefix.as_bytes());
    hasher.update(&[kind, value.is_some().into()]);
    hasher.update(&version.to_be_bytes());
    hasher.update(value.as_ref().map_or(&[], |value| value));
    // A restore that repeats a write has less time left by then, so the amount does not count.
    hasher.update(if ttl_ms.is_some() { b"expires" } else { b"" });
    u32::try_from(hasher.digest() >> u32::BITS).unwrap_or_default()
}
