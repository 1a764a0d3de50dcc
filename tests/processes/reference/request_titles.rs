//! What the table of requests and callers calls each kind of request.

use starling::wire::{
    AccessChange, AccessRequest, BucketChange, LeaseAction, Request, RestoreAction, RingRequest,
    SessionWork, StrongAction,
};

/// Returns the heading of a row. A new kind of request needs one here, and a row in `access.rs`.
pub(super) fn name(request: &Request) -> &'static str {
    match request {
        Request::Topology => "map of the cluster",
        Request::Unreachable => "unreachable nodes",
        Request::Knock { .. } => "whether a node runs",
        Request::Forming => "instance id of the cluster",
        Request::Time => "time of the cluster",
        Request::Traffic => "`top`",
        Request::Restore(restore) if restore.action == RestoreAction::ReadNotes => {
            "`restore`: its progress"
        }
        Request::Restore(_) => "`restore`: claim a bucket",
        Request::Read(_) => "read",
        Request::ReadMany(_) => "read many keys",
        Request::Scan(_) => "scan",
        Request::Keys(_) => "list keys",
        Request::Entries(_) => "list keys with their contents",
        Request::Find(_) => "find",
        Request::Indexes { .. } | Request::IndexDefinitions { .. } => "`index list`: definitions",
        Request::Watch(_) => "watch",
        Request::Backup(_) => "`backup create`",
        Request::Load(_) => "`restore`, `import`: many keys at once",
        Request::Contents(_) => "export",
        Request::Inspect(_) => "`inspect`",
        Request::Write(write) if write.return_value => "write that returns the value",
        Request::Write(write) if write.items.len() > 1 => "batch with a conditional write",
        Request::Write(_) => "write or delete",
        Request::InSession(session) => match &session.work {
            SessionWork::Read(_) => "read in a session",
            SessionWork::Scan(_) => "scan in a session",
            SessionWork::Write(write) if write.return_value => {
                "write in a session that returns the value"
            }
            SessionWork::Write(_) => "write in a session",
        },
        Request::CreateBucket(_) => "`bucket create`",
        Request::CreateStrongBucket { .. } => "`bucket create --kind strong`",
        Request::Leases(_) => "list leases",
        Request::Strong(strong) => match strong.action {
            StrongAction::Get => "read of a strong key",
            StrongAction::Write { .. } => "write of a strong key",
            StrongAction::Lease(LeaseAction::Show) => "holder of a lease",
            StrongAction::Lease(_) => "acquire, renew or release a lease",
        },
        Request::Ring(RingRequest::AcceptLoss) => "`ring accept-loss`",
        Request::ShowBucket { .. } => "`bucket show`: the defaults",
        Request::Sample(_) => "`bucket show`: the size",
        Request::ChangeBucket { change, .. } => title_of_bucket_change(change),
        Request::Status => "status of the cluster",
        Request::NodeStatus => "status of a node",
        Request::MemberInfo { .. } => "`node info`",
        Request::Vnodes { scrub: false } => "`repair status`",
        Request::Vnodes { scrub: true } => "`repair scrub`, `repair verify`",
        Request::Ring(RingRequest::Show) => "`ring plan`, `history`, `transfers`",
        Request::Ring(RingRequest::Stage(_)) => "`ring join`, `leave`, `remove`, ...",
        Request::Ring(RingRequest::Revert) => "`ring revert`",
        Request::Ring(RingRequest::Apply) => "`ring apply`",
        Request::Ring(RingRequest::ApplyAccepting(_)) => "`ring apply --accept-...`",
        Request::Ring(RingRequest::Transfers { .. }) => "`ring pause`, `resume`, `limit`",
        Request::DrainAcceptingOutage => "`node drain --accept-outage`",
        Request::AcknowledgeLoss => "`node acknowledge-loss`",
        Request::Drain(_) => "`node drain`",
        Request::Access(AccessRequest::List) => "`access list`",
        Request::Access(AccessRequest::Audit) => "`access audit`",
        Request::Access(AccessRequest::Check { .. }) => "`access check reader ...`",
        Request::Access(AccessRequest::Change(change)) => title_of_change(change),
        Request::FinishUpgrade => "`upgrade finish`",
    }
}

fn title_of_bucket_change(change: &BucketChange) -> &'static str {
    match change {
        BucketChange::Set(_) => "`bucket set`",
        BucketChange::CreateIndex(_)
        | BucketChange::DefineIndex(_)
        | BucketChange::DefineIndexLackingDefaults(_) => "`index create`",
        BucketChange::ConfirmDefaults(_) => "a client of 0.7.0 confirms stored defaults",
        BucketChange::UniteShape(_) | BucketChange::ReplaceShape(_) => "`bucket shape`: a change",
        BucketChange::DropIndex(_) => "`index drop`",
        BucketChange::RaiseTerm(_) => "`restore`: versions of strong keys",
        BucketChange::Empty(_) | BucketChange::EmptyAcceptingMissingOwners(_) => "`bucket empty`",
        BucketChange::Drop(_) | BucketChange::DropAcceptingMissingOwners(_) => "`bucket drop`",
    }
}

fn title_of_change(change: &AccessChange) -> &'static str {
    match change {
        AccessChange::Grant(_) => "`access grant`",
        AccessChange::Revoke(_) => "`access revoke`",
        AccessChange::Enforce(_) => "`access enforce`",
        AccessChange::Limit { .. } => "`access limit`",
        AccessChange::RevokeKey { .. } => "`cert revoke`",
    }
}
