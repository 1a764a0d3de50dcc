//! Shows and changes the access rules.

use super::{AdminRequest, Client};
use crate::call::Route;
use crate::error::{Error, ErrorKind};
use transport::{Pem, certified_key};
use wire::{
    AccessAudit, AccessChange, AccessCheck, AccessList, AccessRequest, Confirmation, Grant, Quota,
    Request, Response, Right,
};

/// Every change of the rules needs the certificate of an admin, and can be repeated without harm.
/// It succeeds while nodes are down: [`Confirmation::unconfirmed`] names those that may still use
/// the previous rules.
impl Client {
    /// Gives a client each of these rights on each of these buckets. A bucket is a name, or a
    /// pattern such as `shop-*`.
    ///
    /// ```no_run
    /// # async fn run(admin: starling::Client) -> Result<(), starling::Error> {
    /// use starling::Right;
    ///
    /// admin.grant("shop", &[Right::Read, Right::Write], &["carts", "shop-*"]).await?;
    /// admin.grant("dashboard", &[Right::Monitor], &[]).await?;
    /// admin.enforce_access(true).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn grant(
        &self,
        client: &str,
        rights: &[Right],
        buckets: &[&str],
    ) -> AdminRequest<Confirmation> {
        self.change_access(grant(client, rights, buckets).map(AccessChange::Grant))
    }

    /// Takes these rights on these buckets away from a client. A pattern also revokes the narrower
    /// grants. If a wider one would still give the client one of the rights, nothing is revoked,
    /// and the node reports a [bad request](ErrorKind::BadRequest).
    pub fn revoke(
        &self,
        client: &str,
        rights: &[Right],
        buckets: &[&str],
    ) -> AdminRequest<Confirmation> {
        self.change_access(grant(client, rights, buckets).map(AccessChange::Revoke))
    }

    /// Sets whether the nodes refuse requests that the rules do not allow, as
    /// [`Denied`](ErrorKind::Denied).
    pub fn enforce_access(&self, enforces: bool) -> AdminRequest<Confirmation> {
        self.change_access(Ok(AccessChange::Enforce(enforces)))
    }

    /// Sets how much a client may ask of each node, or removes its quota. The client `*` stands for
    /// each one without a quota of its own. Above its quota a client gets
    /// [`Overloaded`](ErrorKind::Overloaded), whether the rules are enforced or not.
    pub fn set_quota(&self, client: &str, quota: Option<Quota>) -> AdminRequest<Confirmation> {
        let client = client.to_owned();
        self.change_access(Ok(AccessChange::Limit { client, quota }))
    }

    /// Revokes the key of a certificate for good, whether the rules are enforced or not. The nodes
    /// close its connections. They refuse to revoke the key of this client, or one that a running
    /// node uses.
    pub fn revoke_key(&self, certificate: &Pem) -> AdminRequest<Confirmation> {
        self.change_access(revocation(certificate, false))
    }

    /// Revokes a key like [`Client::revoke_key`], even if that cuts off a running node.
    pub fn revoke_key_accepting_outage(&self, certificate: &Pem) -> AdminRequest<Confirmation> {
        self.change_access(revocation(certificate, true))
    }

    /// Asks a node for the grants, the quotas and the revoked keys.
    pub fn access_list(&self) -> AdminRequest<AccessList> {
        let request = Request::Access(AccessRequest::List);
        AdminRequest::new(self, request, Route::Any, |response| match response {
            Response::AccessList(list) => Some(list),
            _ => None,
        })
    }

    /// Asks a node whether a client has a right on a bucket. Every client may ask about itself.
    pub fn access_check(
        &self,
        client: &str,
        right: Right,
        bucket: &str,
    ) -> AdminRequest<AccessCheck> {
        let request = Request::Access(AccessRequest::Check {
            client: client.to_owned(),
            right,
            bucket: bucket.to_owned(),
        });
        AdminRequest::new(self, request, Route::Any, |response| match response {
            Response::AccessCheck(check) => Some(check),
            _ => None,
        })
    }

    /// Asks a node for the requests that it has seen and that the rules do not allow. Each node
    /// knows only its own: [`AdminRequest::on_node`] chooses the node.
    pub fn access_audit(&self) -> AdminRequest<AccessAudit> {
        let request = Request::Access(AccessRequest::Audit);
        AdminRequest::new(self, request, Route::Any, |response| match response {
            Response::AccessAudit(audit) => Some(audit),
            _ => None,
        })
    }

    fn change_access(&self, change: Result<AccessChange, Error>) -> AdminRequest<Confirmation> {
        let request = change.map(|change| Request::Access(AccessRequest::Change(change)));
        AdminRequest::change(self, request)
    }
}

fn grant(client: &str, rights: &[Right], buckets: &[&str]) -> Result<Grant, Error> {
    let pattern = |text: &&str| {
        text.parse().map_err(|error| {
            let message = format!("{text:?} is invalid: {error}; nothing was sent");
            Error::local(ErrorKind::BadRequest, message).caused_by(error)
        })
    };
    Ok(Grant {
        client: client.to_owned(),
        rights: rights.to_vec(),
        buckets: buckets.iter().map(pattern).collect::<Result<_, _>>()?,
    })
}

fn revocation(certificate: &Pem, accepts_outage: bool) -> Result<AccessChange, Error> {
    let key = certified_key(certificate).map_err(|error| {
        let message = format!("{error}; nothing was changed");
        Error::local(ErrorKind::Setup, message).caused_by(error)
    })?;
    Ok(AccessChange::RevokeKey {
        key,
        accepts_outage,
    })
}
