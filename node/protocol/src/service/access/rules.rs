//! The access rules of a cluster, as a join-semilattice.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::grants::Grants;
use ring::NodeId;
use wire::{
    AccessChange, AccessList, BadClientName, BucketPattern, CertifiedKey, EVERY_CLIENT, Grant,
    KeyId, Quota, RevokedKey, Right, Role, validate_client_name,
};

/// The most grants, revocations and quotas together. Beyond it, rights can still be revoked.
pub const MAX_RULES: usize = 5_000;
/// The most revoked keys.
pub const MAX_REVOKED_KEYS: usize = 5_000;

/// Grants, quotas and revoked keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessRules {
    /// Odd while the rules are enforced. The greater number wins.
    enforcement: u64,
    grants: BTreeMap<String, BTreeMap<Right, Grants>>,
    quotas: BTreeMap<String, QuotaSetting>,
    /// When each key was revoked, and its holder.
    revoked_keys: BTreeMap<KeyId, (u64, Role)>,
}

/// The last change of a client's quota. The greater one wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct QuotaSetting {
    number: u64,
    quota: Option<Quota>,
}

/// Why the rules were not changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RuleError {
    /// The client's name is invalid.
    #[error(transparent)]
    Name(#[from] BadClientName),
    /// No right is named.
    #[error("no right is named; nothing was changed: name read, write, manage, monitor or backup")]
    NoRight,
    /// A right needs buckets, and none is named.
    #[error(
        "`{0}` needs buckets; nothing was changed: name them, or give a pattern such as 'shop-*' \
         or '*'"
    )]
    NoBucket(Right),
    /// `monitor` or `backup` was to be restricted to buckets.
    #[error(
        "`monitor` and `backup` concern the whole cluster; nothing was changed: name no bucket"
    )]
    BucketOfClusterRight,
    /// A wider grant would still give the right.
    #[error(
        "the grant on '{wider}' would still give {client} `{right}` on {pattern}; nothing was \
         revoked: run `starling access revoke {client} {right} '{wider}'`, and then grant the \
         buckets that it should keep"
    )]
    Overridden {
        /// The client.
        client: String,
        /// The right.
        right: Right,
        /// What was to be revoked.
        pattern: BucketPattern,
        /// The grant that includes it.
        wider: BucketPattern,
    },
    /// There would be more than [`MAX_RULES`].
    #[error(
        "a cluster has at most {MAX_RULES} grants, revocations and quotas together; nothing was \
         changed: use patterns in place of single buckets"
    )]
    Full,
    /// There would be more than [`MAX_REVOKED_KEYS`].
    #[error(
        "a cluster has at most {MAX_REVOKED_KEYS} revoked keys; this one was not revoked: replace \
         the authority with `starling cert ca --renew`"
    )]
    TooManyKeys,
}

impl AccessRules {
    /// Returns the rules of a new cluster that enforces them.
    pub fn enforced() -> Self {
        Self {
            enforcement: 1,
            ..Self::default()
        }
    }

    /// Returns whether requests that the rules do not allow are refused.
    pub fn is_enforced(&self) -> bool {
        self.enforcement % 2 == 1
    }

    /// Returns a grant that gives a client a right on a bucket.
    pub fn grant_for(&self, client: &str, right: Right, bucket: &str) -> Option<&BucketPattern> {
        self.grants.get(client)?.get(&right)?.matching(bucket)
    }

    /// Returns the quota of a client, if it limits anything.
    pub fn quota(&self, client: &str) -> Option<Quota> {
        let of = |name: &str| self.quotas.get(name)?.quota;
        let quota = of(client).or_else(|| of(EVERY_CLIENT));
        quota.filter(|&quota| quota != Quota::default())
    }

    /// Returns whether a key was revoked.
    pub fn is_revoked(&self, key: &KeyId) -> bool {
        self.revoked_keys.contains_key(key)
    }

    /// Returns all revoked keys.
    pub fn revoked_keys(&self) -> BTreeSet<KeyId> {
        self.revoked_keys.keys().copied().collect()
    }

    /// Returns the rules as admins see them.
    pub fn list(&self) -> AccessList {
        let mut rights: BTreeMap<_, Vec<Right>> = BTreeMap::new();
        for (client, by_right) in &self.grants {
            for (&right, grants) in by_right {
                for pattern in grants.iter() {
                    let key = (client, !right.has_bucket(), pattern);
                    rights.entry(key).or_default().push(right);
                }
            }
        }
        let grants = rights
            .into_iter()
            .map(|((client, _, pattern), rights)| Grant {
                client: client.clone(),
                rights,
                buckets: vec![pattern.clone()],
            });
        let quotas = self.quotas.iter();
        let quotas = quotas.filter_map(|(client, entry)| Some((client.clone(), entry.quota?)));
        let revoked = self.revoked_keys.iter();
        let revoked = revoked.map(|(&id, (wall_ms, holder))| RevokedKey {
            id,
            holder: holder.clone(),
            wall_ms: *wall_ms,
        });
        AccessList {
            is_enforced: self.is_enforced(),
            grants: grants.collect(),
            quotas: quotas.collect(),
            revoked: revoked.collect(),
        }
    }

    /// Makes a change at the node `here`. Returns whether it makes a difference there. One that
    /// makes none may still be recorded, to win over a change that this node has not heard of.
    ///
    /// # Errors
    /// When the change is invalid or exceeds a limit. Nothing is changed then.
    pub fn apply(
        &mut self,
        change: &AccessChange,
        here: NodeId,
        wall_ms: u64,
    ) -> Result<bool, RuleError> {
        let mut rules = self.clone();
        let is_new = match change {
            AccessChange::Grant(grant) => rules.grant(grant)?,
            AccessChange::Revoke(grant) => rules.revoke(grant, here, wall_ms)?,
            AccessChange::Enforce(enforces) => rules.enforce(*enforces),
            AccessChange::Limit { client, quota } => rules.limit(client, *quota, wall_ms)?,
            AccessChange::RevokeKey { key, .. } => rules.revoke_key(key, wall_ms)?,
        };
        *self = rules;
        Ok(is_new)
    }

    /// Joins the rules of another node. Returns whether anything changed. It never fails, so that
    /// nothing can keep a revocation from spreading.
    pub fn join(&mut self, other: &Self) -> bool {
        if self == other {
            return false;
        }
        let before = self.clone();
        self.enforcement = self.enforcement.max(other.enforcement);
        for (client, by_right) in &other.grants {
            for (&right, theirs) in by_right {
                self.grants_mut(client, right).join(theirs);
            }
        }
        for (client, &theirs) in &other.quotas {
            let ours = self.quotas.entry(client.clone()).or_default();
            *ours = theirs.max(*ours);
        }
        for (&key, theirs) in &other.revoked_keys {
            let ours = self.revoked_keys.get(&key).unwrap_or(theirs);
            self.revoked_keys.insert(key, theirs.min(ours).clone());
        }
        *self != before
    }

    fn grant(&mut self, grant: &Grant) -> Result<bool, RuleError> {
        let mut is_new = false;
        for (right, pattern) in pairs(grant)? {
            is_new |= self.grants_mut(&grant.client, right).grant(&pattern);
        }
        self.check_room(is_new)
    }

    fn revoke(&mut self, grant: &Grant, here: NodeId, wall_ms: u64) -> Result<bool, RuleError> {
        let client = &grant.client;
        let pairs = pairs(grant)?;
        let has_room = self.len() + pairs.len() <= MAX_RULES;
        let mut is_new = false;
        for (right, pattern) in &pairs {
            let known = self
                .grants
                .get(client)
                .and_then(|by_right| by_right.get(right));
            let mut granted = known.into_iter().flat_map(Grants::iter);
            // A revocation that takes the place of a grant needs no room.
            if has_room || granted.any(|granted| pattern.includes(granted)) {
                drop(granted);
                let grants = self.grants_mut(client, *right);
                is_new |= grants.revoke(pattern, here, wall_ms);
            }
        }
        // Only now, because one request may revoke both a name and the pattern that includes it.
        for (right, pattern) in pairs {
            if let Some(wider) = self.grant_for(client, right, pattern.as_str()) {
                return Err(RuleError::Overridden {
                    client: client.clone(),
                    right,
                    pattern,
                    wider: wider.clone(),
                });
            }
        }
        (has_room || is_new)
            .then_some(is_new)
            .ok_or(RuleError::Full)
    }

    fn enforce(&mut self, enforces: bool) -> bool {
        let is_new = self.is_enforced() != enforces;
        // To enforce again also wins over an undo that this node has not heard of.
        let step = if is_new { 1 } else { 2 * u64::from(enforces) };
        self.enforcement = self.enforcement.saturating_add(step);
        is_new
    }

    fn limit(
        &mut self,
        client: &str,
        quota: Option<Quota>,
        wall_ms: u64,
    ) -> Result<bool, RuleError> {
        if client != EVERY_CLIENT {
            validate_client_name(client)?;
        }
        let known = self.quotas.get(client).copied();
        let before = known.unwrap_or_default();
        let number = before.number.saturating_add(1).max(wall_ms);
        let setting = QuotaSetting { number, quota };
        self.quotas.insert(client.to_owned(), setting);
        self.check_room(known.is_none())?;
        Ok(before.quota != quota)
    }

    fn revoke_key(&mut self, key: &CertifiedKey, wall_ms: u64) -> Result<bool, RuleError> {
        if let Role::Client(name) | Role::Admin(name) = &key.holder {
            validate_client_name(name)?;
        }
        if self.is_revoked(&key.id) {
            return Ok(false);
        }
        if self.revoked_keys.len() >= MAX_REVOKED_KEYS {
            return Err(RuleError::TooManyKeys);
        }
        let revocation = (wall_ms, key.holder.clone());
        self.revoked_keys.insert(key.id, revocation);
        Ok(true)
    }

    /// Refuses rules that have grown beyond their limit. Returns whether they have grown.
    fn check_room(&self, has_grown: bool) -> Result<bool, RuleError> {
        let fits = !has_grown || self.len() <= MAX_RULES;
        fits.then_some(has_grown).ok_or(RuleError::Full)
    }

    fn len(&self) -> usize {
        let grants = self.grants.values().flat_map(BTreeMap::values);
        grants.map(Grants::len).sum::<usize>() + self.quotas.len()
    }

    fn grants_mut(&mut self, client: &str, right: Right) -> &mut Grants {
        let by_right = self.grants.entry(client.to_owned()).or_default();
        by_right.entry(right).or_default()
    }
}

type Pair = (Right, BucketPattern);

/// Checks a grant, and returns each of its rights with each of its patterns.
fn pairs(grant: &Grant) -> Result<BTreeSet<Pair>, RuleError> {
    validate_client_name(&grant.client)?;
    let rights: BTreeSet<Right> = grant.rights.iter().copied().collect();
    let everywhere = [BucketPattern::all()];
    let is_restricted = !grant.buckets.is_empty() && grant.buckets != everywhere;
    match rights.iter().find(|right| right.has_bucket()) {
        _ if rights.is_empty() => return Err(RuleError::NoRight),
        _ if grant.buckets.len() > MAX_RULES => return Err(RuleError::Full),
        Some(&right) if grant.buckets.is_empty() => return Err(RuleError::NoBucket(right)),
        None if is_restricted => return Err(RuleError::BucketOfClusterRight),
        Some(_) | None => {}
    }
    let of_right = |right: Right| {
        let patterns = if right.has_bucket() {
            &grant.buckets[..]
        } else {
            &everywhere
        };
        patterns.iter().map(move |pattern| (right, pattern.clone()))
    };
    Ok(rights.into_iter().flat_map(of_right).collect())
}
