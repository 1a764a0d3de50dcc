//! Decides whether a request is allowed. Every request of a client passes through
//! [`Policy::decide`], and [`demand`] has a case for each kind of request.

use std::fmt;

use smallvec::SmallVec;

use super::AccessRules;
use ring::Roles;
use wire::{
    ANONYMOUS, AccessRequest, BucketChange, KeyId, LeaseAction, Precondition, Quota, Request,
    RestoreAction, RestoreRequest, Right, RingRequest, Role, SessionWork, StrongAction,
    StrongRequest, WriteRequest, validate_bucket_name,
};

/// Who has sent a request, by the certificate of its connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requester {
    /// The role in the certificate.
    pub role: Role,
    /// The key of the certificate. `None` for a client without one.
    pub key: Option<KeyId>,
}

/// Everything that a decision depends on.
#[derive(Debug, Clone, Copy)]
pub struct Policy<'a> {
    /// The access rules.
    pub rules: &'a AccessRules,
    /// The roles of the nodes.
    pub roles: &'a Roles,
}

/// What the rules say about a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision<'a> {
    /// What the request does, in one word.
    pub action: &'static str,
    /// Whether it concerns the cluster in a way that the audit log records.
    pub is_administrative: bool,
    /// Whether it is allowed.
    pub verdict: Verdict<'a>,
    /// The quota that it counts against.
    pub quota: Option<Quota>,
}

/// Whether a request is allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// It is.
    Allowed,
    /// It is carried out only because the rules are not enforced.
    Tolerated(Lack<'a>),
    /// It is refused.
    Denied(Lack<'a>),
}

/// What a requester lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lack<'a> {
    /// These rights, on this bucket if they concern one.
    Rights(SmallVec<[Right; 2]>, Option<&'a str>),
    /// The certificate of an admin.
    Admin,
    /// A place in the cluster: it is a node that was removed.
    Membership,
    /// A valid key: its own was revoked.
    Key,
}

/// What a request needs.
#[derive(Clone, Copy)]
enum Need<'a> {
    /// Nothing: no client works without it.
    Routing,
    /// To be this client, or an admin.
    Own(&'a str),
    /// These rights on this bucket.
    Rights(&'static [Right], &'a str),
    /// Any right on this bucket.
    AnyRight(&'a str),
    /// To read this strong bucket, or to take backups.
    StrongRead(&'a str),
    /// Any right on this bucket, or to take backups.
    RestoreNotes(&'a str),
    /// To be an admin, once the rules are enforced.
    Admin,
    /// To be an admin in any case.
    AdminAlways,
}

impl Requester {
    /// Returns a client without a certificate.
    pub fn anonymous() -> Self {
        Self {
            role: Role::Client(ANONYMOUS.to_owned()),
            key: None,
        }
    }
}

impl Policy<'_> {
    /// Decides about a request.
    pub fn decide<'a>(self, requester: &Requester, request: &'a Request) -> Decision<'a> {
        let (action, need) = demand(request);
        let verdict = match (self.exclusion(requester), self.lack(&requester.role, need)) {
            (Some(lack), _) => Verdict::Denied(lack),
            (None, None) => Verdict::Allowed,
            (None, Some(lack)) if self.rules.is_enforced() || matches!(need, Need::AdminAlways) => {
                Verdict::Denied(lack)
            }
            (None, Some(lack)) => Verdict::Tolerated(lack),
        };
        let quota = match &requester.role {
            Role::Client(name) if !matches!(need, Need::Routing) && !keeps_lease(request) => {
                self.rules.quota(name)
            }
            Role::Client(_) | Role::Admin(_) | Role::Node(_) => None,
        };
        let is_administrative = match need {
            Need::Admin | Need::AdminAlways => true,
            Need::Rights(rights, _) => rights.contains(&Right::Manage),
            Need::Routing
            | Need::Own(_)
            | Need::AnyRight(_)
            | Need::StrongRead(_)
            | Need::RestoreNotes(_) => false,
        };
        Decision {
            action,
            is_administrative,
            verdict,
            quota,
        }
    }

    /// Returns whether the rules give a role a right on a bucket, enforced or not.
    pub fn grants(self, role: &Role, right: Right, bucket: &str) -> bool {
        match role {
            Role::Client(name) => self.rules.grant_for(name, right, bucket).is_some(),
            Role::Admin(_) | Role::Node(_) => self.is_admin(role),
        }
    }

    /// Returns whether a role may do everything now.
    pub fn is_unrestricted(self, role: &Role) -> bool {
        !self.rules.is_enforced() || self.is_admin(role)
    }

    /// Returns whether a role may do everything under enforced rules.
    pub fn is_admin(self, role: &Role) -> bool {
        match role {
            Role::Admin(_) => true,
            Role::Node(node) => self.roles.role(*node).is_some() && !self.roles.is_removed(*node),
            Role::Client(_) => false,
        }
    }

    /// Returns why a requester may do nothing at all.
    fn exclusion(self, requester: &Requester) -> Option<Lack<'static>> {
        // The transport closes its connection too, but some requests may have arrived before.
        if requester.key.is_some_and(|key| self.rules.is_revoked(&key)) {
            return Some(Lack::Key);
        }
        let is_removed = matches!(requester.role, Role::Node(node) if self.roles.is_removed(node));
        is_removed.then_some(Lack::Membership)
    }

    fn lack<'a>(self, role: &Role, need: Need<'a>) -> Option<Lack<'a>> {
        match (need, role) {
            (Need::Routing, _) => None,
            (Need::Own(client), Role::Client(name)) if client == name => None,
            (Need::AnyRight(bucket), _) => {
                let lack = |rights| self.lack(role, Need::Rights(rights, bucket));
                lack(&[Right::Manage])?;
                lack(&[Right::Write])?;
                lack(&[Right::Read])
            }
            (Need::StrongRead(bucket), _) => {
                self.lack(role, Need::Rights(&[Right::Backup], ""))?;
                self.lack(role, Need::Rights(&[Right::Read], bucket))
            }
            (Need::RestoreNotes(bucket), _) => {
                self.lack(role, Need::Rights(&[Right::Backup], ""))?;
                // `status` asks about the buckets that it sees, which are all until the rules are
                // enforced. The audit must not report that as a missing right.
                if !self.rules.is_enforced() {
                    self.lack(role, Need::Rights(&[Right::Monitor], ""))?;
                }
                self.lack(role, Need::AnyRight(bucket))
            }
            (Need::Rights(rights, bucket), Role::Client(_)) => {
                let lacking = rights.iter().copied();
                let lacking = lacking.filter(|&right| !self.grants(role, right, bucket));
                let lacking: SmallVec<[Right; 2]> = lacking.collect();
                let bucket = lacking.first()?.has_bucket().then(|| printable(bucket));
                Some(Lack::Rights(lacking, bucket))
            }
            (Need::Own(_) | Need::Rights(..) | Need::Admin | Need::AdminAlways, _) => {
                (!self.is_admin(role)).then_some(Lack::Admin)
            }
        }
    }
}

/// Does it renew or release a lease? A quota must slow a program down, not cost it its lease.
fn keeps_lease(request: &Request) -> bool {
    let Request::Strong(StrongRequest { action, .. }) = request else {
        return false;
    };
    matches!(
        action,
        StrongAction::Lease(LeaseAction::Renew | LeaseAction::Release)
    )
}

/// Returns what a request does, and what it needs.
fn demand(request: &Request) -> (&'static str, Need<'_>) {
    let reads = |bucket| Need::Rights(&[Right::Read], bucket);
    let manages = |bucket| Need::Rights(&[Right::Manage], bucket);
    let monitors = Need::Rights(&[Right::Monitor], "");
    match request {
        Request::Topology => ("topology", Need::Routing),
        Request::Unreachable => ("unreachable", Need::Routing),
        Request::Forming => ("forming", Need::Routing),
        Request::Time => ("time", Need::Routing),
        Request::Knock { .. } => ("knock", Need::Routing),
        Request::Read(read) => ("read", reads(&read.bucket)),
        Request::ReadMany(many) => ("read", reads(&many.first.bucket)),
        Request::Scan(scan) => ("scan", reads(&scan.bucket)),
        Request::Entries(entries) => ("keys", reads(&entries.keys.bucket)),
        Request::Keys(keys) | Request::Leases(keys) => ("keys", reads(&keys.bucket)),
        Request::Watch(watch) => ("watch", reads(&watch.bucket)),
        Request::Find(find) => ("find", reads(&find.bucket)),
        Request::Sample(sample) => ("sample", reads(&sample.bucket)),
        Request::Inspect(inspect) => ("inspect", reads(&inspect.bucket)),
        Request::Contents(contents) => ("contents", reads(&contents.bucket)),
        Request::Write(write) => ("write", need_of_write(write)),
        Request::Load(load) => ("write", need_of_write(&load.first)),
        Request::Restore(restore) => ("restore", need_of_restore(restore)),
        Request::Backup(_) => ("backup", Need::Rights(&[Right::Backup], "")),
        Request::InSession(session) => match &session.work {
            SessionWork::Read(read) => ("read", reads(&read.bucket)),
            SessionWork::Scan(scan) => ("scan", reads(&scan.bucket)),
            SessionWork::Write(write) => ("write", need_of_write(write)),
        },
        Request::CreateBucket(new) => ("create_bucket", manages(&new.name)),
        Request::CreateStrongBucket { name, .. } => ("create_bucket", manages(name)),
        Request::Strong(strong) => (strong.action.name(), need_of_strong(strong)),
        Request::ShowBucket { name } => ("show_bucket", Need::AnyRight(name)),
        Request::Indexes { name } | Request::IndexDefinitions { name, .. } => {
            ("list_indexes", Need::AnyRight(name))
        }
        Request::ChangeBucket { name, change } => match change {
            BucketChange::CreateIndex(_)
            | BucketChange::DefineIndex(_)
            | BucketChange::DefineIndexLackingDefaults(_) => ("create_index", manages(name)),
            BucketChange::ConfirmDefaults(_) => ("confirm_defaults", manages(name)),
            BucketChange::UniteShape(_) | BucketChange::ReplaceShape(_) => {
                ("set_shape", manages(name))
            }
            BucketChange::DropIndex(_) => ("drop_index", manages(name)),
            BucketChange::Set(_) | BucketChange::RaiseTerm(_) => ("set_bucket", manages(name)),
            BucketChange::Empty(_) | BucketChange::EmptyAcceptingMissingOwners(_) => {
                ("empty_bucket", manages(name))
            }
            BucketChange::Drop(_) | BucketChange::DropAcceptingMissingOwners(_) => {
                ("drop_bucket", manages(name))
            }
        },
        Request::Status | Request::NodeStatus => ("status", monitors),
        Request::Traffic => ("traffic", monitors),
        Request::MemberInfo { .. } => ("member_info", monitors),
        Request::Vnodes { scrub: false } => ("vnodes", monitors),
        Request::Vnodes { scrub: true } => ("scrub", Need::Admin),
        Request::Drain(_) | Request::DrainAcceptingOutage => ("drain", Need::Admin),
        Request::AcknowledgeLoss => ("acknowledge_loss", Need::Admin),
        Request::Ring(request) => match request {
            RingRequest::Show => ("show_ring", monitors),
            RingRequest::Stage(_) => ("stage_roles", Need::Admin),
            RingRequest::AcceptLoss => ("accept_loss", Need::Admin),
            RingRequest::Revert => ("revert_plan", Need::Admin),
            RingRequest::Apply | RingRequest::ApplyAccepting(_) => ("apply_plan", Need::Admin),
            RingRequest::Transfers { .. } => ("set_transfers", Need::Admin),
        },
        Request::Access(request) => match request {
            AccessRequest::List => ("list_access", Need::Admin),
            AccessRequest::Audit => ("audit_access", Need::Admin),
            AccessRequest::Check { client, .. } => ("check_access", Need::Own(client)),
            AccessRequest::Change(_) => ("change_access", Need::AdminAlways),
        },
        Request::FinishUpgrade => ("finish_upgrade", Need::AdminAlways),
    }
}

fn need_of_write(write: &WriteRequest) -> Need<'_> {
    // The result of a conditional write tells whether the key exists.
    let mut items = write.items.iter();
    let reads = write.return_value
        || items.any(|item| item.only_if_current || !item.requirements.is_empty());
    let rights: &[Right] = if reads {
        &[Right::Read, Right::Write]
    } else {
        &[Right::Write]
    };
    Need::Rights(rights, &write.bucket)
}

fn need_of_restore(restore: &RestoreRequest) -> Need<'_> {
    let rights: &[Right] = match restore.action {
        RestoreAction::ReadNotes => return Need::RestoreNotes(&restore.bucket),
        RestoreAction::Survey(..) => &[Right::Read],
        RestoreAction::WriteNotes(_) => &[Right::Write],
    };
    Need::Rights(rights, &restore.bucket)
}

fn need_of_strong(strong: &StrongRequest) -> Need<'_> {
    // The answer to a condition tells the version, and that about a lease tells its holder.
    let rights: &[Right] = match strong.action {
        StrongAction::Get => return Need::StrongRead(&strong.bucket),
        ref action if action.is_read() => &[Right::Read],
        StrongAction::Write {
            condition: Precondition::None,
            ..
        } => &[Right::Write],
        StrongAction::Write { .. } | StrongAction::Lease(_) => &[Right::Read, Right::Write],
    };
    Need::Rights(rights, &strong.bucket)
}

/// Returns the name of a bucket if it is safe in a message, a log and a command.
fn printable(bucket: &str) -> &str {
    validate_bucket_name(bucket).map_or("(invalid name)", |()| bucket)
}

/// Completes a sentence that starts with the requester.
impl fmt::Display for Lack<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rights(rights, bucket) => {
                write!(f, "lacks `{}`", Right::names(rights))?;
                bucket.map_or(Ok(()), |bucket| write!(f, " on bucket {bucket}"))
            }
            Self::Admin => f.write_str("is not an admin"),
            Self::Membership => f.write_str("was removed from the cluster"),
            Self::Key => f.write_str("uses a revoked key"),
        }
    }
}
