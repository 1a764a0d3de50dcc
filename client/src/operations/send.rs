//! Sends writes of one key, and of several keys as a batch.

use std::sync::Arc;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::edits::push_edit;
use super::ttl::Ttl;
use crate::answers::WriteInfo;
use crate::call::{CallOptions, ClientCore, Profile, Route};
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use ring::NodeId;
use wire::call::Access;
use wire::{
    Durability, Edit, Expiry, Key, Kind, LimitError, Mutation, NOTHING_SHOWN, OperationEnding,
    OperationId, Outcome, Pick, Request, Requirement, Response, WriteItem, WriteRequest,
};

/// The changes of one key, before they are sent.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) edits: Vec<Edit>,
    pub(crate) context: Option<Context>,
    pub(crate) condition: Condition,
    pub(crate) excerpt: Vec<Pick>,
    pub(crate) requirements: Vec<Requirement>,
    /// Whether the program has said that the changes are blind.
    pub(crate) is_blind: bool,
    /// Whether removals of the key apply to any kind. The kind is set before sending.
    pub(crate) is_of_any_kind: bool,
    /// Set if the changes cannot be sent.
    pub(crate) error: Option<Error>,
}

/// The precondition of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    None,
    /// The context covers all that it has.
    Current,
    /// The key is exactly as the context's read has seen it.
    Unchanged,
    /// The key has this fingerprint.
    Fingerprint(u64),
}

/// The options of a write.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct WriteOptions {
    pub(crate) operation: Option<OperationId>,
    pub(crate) w: Option<u8>,
    pub(crate) pw: Option<u8>,
    pub(crate) sloppy: Option<bool>,
    pub(crate) durability: Option<Durability>,
    pub(crate) returns_value: bool,
    pub(crate) timeout: Option<Duration>,
    pub(crate) ttl: Ttl,
    pub(crate) element_ttl: Option<Duration>,
    /// How long before this call the operation was first tried.
    pub(crate) tried_before: Duration,
    /// The only node to ask. `None` for the owners.
    pub(crate) node: Option<NodeId>,
}

/// The context of each key after a write, by sort key, in the order of the request.
type Contexts = Vec<(ByteBuf, Context)>;

impl Draft {
    pub(crate) fn new(edits: Vec<Edit>) -> Self {
        Self {
            edits,
            context: None,
            condition: Condition::None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
            is_blind: false,
            is_of_any_kind: false,
            error: None,
        }
    }

    /// Adds or removes more elements in the field of the last edit.
    pub(crate) fn push_elements(&mut self, mutation: Mutation) {
        if let Some(last) = self.edits.last() {
            let edit = Edit {
                path: last.path.clone(),
                kind: last.kind,
                mutation,
            };
            push_edit(&mut self.edits, edit);
        }
    }

    /// Sets the kind of removals of the key to that of the bucket.
    fn set_kind(&mut self, kind: Kind) {
        let is_removal = |edit: &Edit| edit.path.is_empty() && edit.mutation == Mutation::Delete;
        if self.is_of_any_kind {
            let removals = self.edits.iter_mut().filter(|edit| is_removal(edit));
            removals.for_each(|edit| edit.kind = kind);
        }
    }

    /// Returns whether this is a blind put without an explicit [`blind`](super::Write::blind).
    fn is_implicitly_blind(&self) -> bool {
        let is_explicit =
            self.context.is_some() || self.condition != Condition::None || self.is_blind;
        let is_put = |edit: &Edit| matches!(edit.mutation, Mutation::Put(_));
        !is_explicit && self.edits.iter().any(is_put)
    }

    fn into_item(
        mut self,
        bucket: &str,
        key: &Key,
        expiry: Option<Expiry>,
    ) -> Result<WriteItem, Error> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let is_foreign = |context: &Context| !context.is_of(bucket, key);
        if self.context.as_ref().is_some_and(is_foreign) {
            return Err(Error::local(ErrorKind::BadContext, FOREIGN_CONTEXT));
        }
        let fingerprint = match (self.condition, &self.context) {
            (Condition::None | Condition::Current, _) => None,
            (Condition::Fingerprint(fingerprint), _) => Some(fingerprint),
            (Condition::Unchanged, None) => Some(NOTHING_SHOWN),
            (Condition::Unchanged, Some(context)) => {
                let lacking = || Error::local(ErrorKind::BadContext, NO_FINGERPRINT);
                Some(context.fingerprint().ok_or_else(lacking)?)
            }
        };
        let has_expiry = self.edits.iter().any(|edit| edit.expiry().is_some());
        self.edits
            .extend(expiry.filter(|_| !has_expiry).map(Edit::of_expiry));
        let context = self.context.map(|context| context.token().clone());
        Ok(WriteItem {
            sort: key.sort.clone(),
            edits: self.edits,
            context: context.unwrap_or_default(),
            only_if_current: self.condition != Condition::None,
            fingerprint,
            excerpt: self.excerpt,
            requirements: self.requirements,
        })
    }
}

impl WriteOptions {
    pub(crate) fn new(profile: &Profile) -> Self {
        Self {
            operation: None,
            w: profile.default_w(),
            pw: None,
            sloppy: None,
            durability: profile.default_durability(),
            returns_value: false,
            timeout: None,
            ttl: Ttl::Default,
            element_ttl: None,
            tried_before: Duration::ZERO,
            node: None,
        }
    }
}

/// Sends changes of keys with the target's bucket and partition key.
pub(crate) async fn send(
    target: &KeyTarget,
    mut drafts: Vec<(ByteBuf, Draft)>,
    options: &WriteOptions,
) -> Result<(Contexts, WriteInfo), Error> {
    let mut timeout = options.timeout;
    if drafts.iter().any(|(_, draft)| draft.is_of_any_kind) {
        timeout = target.client.wait_until_connected(timeout).await?;
        // Boxed, so that a waiting write does not take the memory of this future.
        let kind = Box::pin(bucket_kind(&target.client, &target.bucket)).await;
        drafts
            .iter_mut()
            .for_each(|(_, draft)| draft.set_kind(kind));
    }
    let edits = drafts.iter().flat_map(|(_, draft)| &draft.edits);
    let of_fields = Vec::from_iter(edits.filter(|edit| target.client.must_check(edit)));
    if !of_fields.is_empty() {
        Box::pin(target.client.check_shape(&target.bucket, &of_fields)).await?;
    }
    let mut request = request(target, drafts, options)?;
    let sorts: Vec<ByteBuf> = request.items.iter().map(|item| item.sort.clone()).collect();
    // No other caller knows such an id, so the nodes may forget the write once this
    // call has ended.
    let own = (options.operation.is_none()).then(|| target.client.begin_own_operation());
    if let Some(own) = &own {
        request.operation = own.id();
        request.finished = Some(target.client.finished());
    }
    let call_options = CallOptions {
        route: options.node.map_or(Route::Owners, Route::Node),
        access: Access::Write,
        timeout,
        operation: Some(request.operation),
    };
    let reply = target.call(call_options, Request::Write(request)).await;
    if let Some(own) = own {
        own.end(match &reply {
            Ok(reply) => OperationEnding::Succeeded(reply.attempts),
            Err(error) => OperationEnding::Failed(error.outcome()),
        });
    }
    let reply = reply?;
    let node = reply.node;
    let response = match reply.response {
        Response::Written(response) if response.contexts.len() == sorts.len() => response,
        _ => return Err(Error::unexpected(node, Outcome::MaybeApplied)),
    };
    let is_new = match (options.operation, reply.others_not_applied) {
        // Only this call has the operation id.
        (None, _) => Some(true),
        (Some(_), true) if response.repeated => Some(false),
        (Some(_), true) => is_first_owner(target, node).then_some(true),
        (Some(_), false) => None,
    };
    let contexts = sorts
        .into_iter()
        .zip(response.contexts)
        .map(|(sort, token)| {
            let context = Context::new(&target.bucket, &target.sibling(&sort), token);
            (sort, context)
        });
    let info = WriteInfo {
        acks: response.acks,
        stand_ins: response.stand_ins,
        owners: response.owners,
        is_repeated: response.repeated,
        is_new,
        node,
        state: response.state,
        ttl_ms: response.ttl_ms,
    };
    Ok((contexts.collect(), info))
}

/// Returns whether a node is the first owner, which all calls with one operation id ask first.
fn is_first_owner(target: &KeyTarget, node: NodeId) -> bool {
    let map = target.client.map();
    map.owners(&target.bucket, &target.key).first() == node
}

/// Validates drafts, and builds the request. The request has no operation id yet, unless the
/// program has given one.
fn request(
    target: &KeyTarget,
    drafts: Vec<(ByteBuf, Draft)>,
    options: &WriteOptions,
) -> Result<WriteRequest, Error> {
    let must_be_explicit = target.client.profile().requires_explicit_blind_puts();
    if must_be_explicit && drafts.iter().any(|(_, draft)| draft.is_implicitly_blind()) {
        return Err(Error::local(ErrorKind::BadRequest, IMPLICITLY_BLIND));
    }
    let (ttl_ms, expiry) = options.ttl.encode(options.element_ttl)?;
    let mut edits = drafts.iter().flat_map(|(_, draft)| &draft.edits);
    if options.ttl != Ttl::Default && edits.any(|edit| edit.expiry().is_some()) {
        return Err(Error::local(ErrorKind::BadRequest, TWO_TTLS));
    }
    let items = drafts.into_iter().map(|(sort, draft)| {
        let key = target.sibling(&sort);
        draft.into_item(&target.bucket, &key, expiry)
    });
    let items = items.collect::<Result<Vec<_>, _>>()?;
    let request = WriteRequest {
        bucket: target.bucket.clone(),
        partition: target.key.partition.clone(),
        items,
        operation: options.operation.unwrap_or(NO_ID),
        age_ms: u64::try_from(options.tried_before.as_millis()).unwrap_or(u64::MAX),
        ttl_ms,
        w: options.w,
        durability: options.durability,
        return_value: options.returns_value,
        timeout_ms: 0,
        sloppy: options.sloppy,
        pw: options.pw,
        scope: target.scope,
        finished: None,
    };
    match request.check() {
        Ok(()) => Ok(request),
        Err(error) => Err(with_culprit(target, request, error)),
    }
}

/// Returns the error of a request that breaks a limit. If one key of a batch breaks that limit by
/// itself, the error names the key.
fn with_culprit(target: &KeyTarget, mut request: WriteRequest, error: LimitError) -> Error {
    let items = std::mem::take(&mut request.items);
    if items.len() > 1 {
        for item in items {
            let key = target.sibling(&item.sort);
            request.items = vec![item];
            if request.check() == Err(error) {
                return Error::from(error).of_key(&key);
            }
        }
    }
    error.into()
}

/// Returns the kind of a bucket, after a refresh if this client does not know the bucket. If no
/// node knows it, the kind does not matter: the write will fail.
async fn bucket_kind(client: &Arc<ClientCore>, bucket: &str) -> Kind {
    let known = || client.map().bucket(bucket).map(|bucket| bucket.kind);
    if let Some(kind) = known() {
        return kind;
    }
    if let Err(error) = client.refresh(None).await {
        tracing::debug!(%error, bucket, "the kind of a bucket could not be determined");
    }
    known().unwrap_or(Kind::Value)
}

const NO_ID: OperationId = OperationId {
    client: (0, 0),
    sequence: 0,
};
const FOREIGN_CONTEXT: &str =
    "the context belongs to another key; nothing was written: pass the context of this key";
const IMPLICITLY_BLIND: &str = "the put has neither a context nor `blind()`, and this client's \
     profile requires one of them; nothing was sent: pass the context of a read, or call `blind()`";
const TWO_TTLS: &str = "the write changes the time to live of its key twice; nothing was sent: \
                        leave out one of the changes";

const NO_FINGERPRINT: &str = "the context does not record what was read; nothing was sent: pass \
    the context of a read of the whole key";
