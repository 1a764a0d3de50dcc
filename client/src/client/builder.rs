//! Builds a client from its settings and connects it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::Client;
use crate::call::{ClientCore, Place, Profile};
use crate::error::{Error, ErrorKind};
use crate::notice::{Notice, NoticeListener};
use crate::observer::{Observer, OptionalObserver};
use ring::{Region, Zone};
use transport::{EndpointConfig, Expiry, Identity, IdentityError, Limits, Pem, TrustRoots};

/// The settings of a client that is not connected yet.
#[derive(Debug, Clone)]
#[must_use = "a builder does nothing until `connect` is called"]
pub struct ClientBuilder {
    seeds: Vec<String>,
    tls: Option<Tls>,
    app_name: String,
    region: Option<String>,
    zone: Option<String>,
    fails_over: bool,
    profile: Profile,
    observer: OptionalObserver,
    listener: NoticeListener,
    limits: Limits,
    connect_timeout: Option<Duration>,
}

/// The authorities to trust and the client's own certificate. TLS is always on.
#[derive(Debug, Clone)]
#[must_use]
pub struct Tls {
    authority: Pem,
    identity: Option<(Pem, Pem)>,
}

impl ClientBuilder {
    pub(super) fn new() -> Self {
        // A node that is down must not use up the time of a call.
        let limits = Limits {
            connect_timeout: Duration::from_secs(2),
            ..Limits::default()
        };
        Self {
            seeds: Vec::new(),
            tls: None,
            app_name: String::new(),
            region: None,
            zone: None,
            fails_over: false,
            profile: Profile::new(),
            observer: OptionalObserver::default(),
            listener: NoticeListener::default(),
            limits,
            connect_timeout: None,
        }
    }

    /// Adds nodes to connect to first, as `host:port`. The default port is 7401. One node that
    /// answers is enough, because it knows the others.
    pub fn seeds<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Self {
        self.seeds.extend(
            seeds
                .into_iter()
                .map(|seed| ring::with_default_port(&seed.into())),
        );
        self
    }

    /// Sets the certificates.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Sets the region in which this program runs. Requests go there, whichever seed answers.
    /// Without it, the client uses the region of its seeds. If they lie in several regions, reads
    /// and writes of keys fail with [`Setup`](ErrorKind::Setup).
    pub fn region(mut self, region: impl Into<String>) -> Self {
        self.region = Some(region.into());
        self
    }

    /// Sets the zone in which this program runs. Requests then go to an owner in that zone while it
    /// is healthy, except for writes whose result depends on their coordinator. Those include all
    /// writes of maps and documents, whose reads prefer the zone only if r + w > n.
    ///
    /// The first owner also gets requests for strong keys, deletes of values, and writes with a
    /// condition, an idempotency key or a time to live.
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = Some(zone.into());
        self
    }

    /// Lets requests go to another region while most owners of their key are unreachable in the
    /// client's region. A read there may miss a write that succeeded here shortly before.
    pub fn failover(mut self, is_allowed: bool) -> Self {
        self.fails_over = is_allowed;
        self
    }

    /// Sets the name of the program, which appears in its logs.
    pub fn app_name(mut self, name: impl Into<String>) -> Self {
        self.app_name = name.into();
        self
    }

    /// Sets the defaults for all operations. The profile replaces any timeout or scope that
    /// the URL or an earlier call has set.
    pub fn default_profile(mut self, profile: Profile) -> Self {
        self.profile = profile;
        self
    }

    /// Sets how long an operation may take by default, all attempts together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.profile = self.profile.timeout(timeout);
        self
    }

    /// Limits how long [`connect`](Self::connect) may take in total. Otherwise each seed has two
    /// seconds to accept a connection, and two for each answer.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = Some(timeout);
        self
    }

    /// Sets the regions in which operations need their replicas by default.
    pub fn scope(mut self, scope: wire::Scope) -> Self {
        self.profile = self.profile.scope(scope);
        self
    }

    /// Sets the observer, which is called at the end of each operation.
    pub fn observer(mut self, observer: impl Observer) -> Self {
        self.observer = OptionalObserver(Some(Arc::new(observer)));
        self
    }

    /// Sets a callback for each [`Notice`]. The callback should return quickly.
    pub fn on_notice(mut self, listener: impl Fn(&Notice) + Send + Sync + 'static) -> Self {
        self.listener = NoticeListener(Some(Arc::new(listener)));
        self
    }

    /// Sets the limits of each connection.
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Returns when the client's certificate expires, and those that it depends on, the earliest
    /// first. The list is empty without a usable certificate.
    #[doc(hidden)]
    pub fn certificate_expiries(&self) -> Vec<Expiry> {
        let read = |tls: &Tls| Some(tls.identity().ok()??.expiries(&tls.roots().ok()?));
        self.tls.as_ref().and_then(read).unwrap_or_default()
    }

    /// Connects to the first seed that answers, and fetches the cluster's map from it. Seeds are
    /// tried in order, each 25 ms after the one before. Needs a tokio runtime with I/O and time;
    /// the client's background tasks run there.
    ///
    /// # Errors
    /// If the settings or certificates are unusable, or if no seed answers with a map. The error
    /// lists what happened at each seed. Also if the cluster lacks the region that was named, or if
    /// the seeds are known to lead to several formings and none has most of them.
    pub async fn connect(self) -> Result<Client, Error> {
        let (limit, seeds) = (self.connect_timeout, self.seeds.join(", "));
        let limit = limit.unwrap_or(Duration::MAX);
        let client = self.build()?;
        let found = tokio::time::timeout(limit, client.core.find_cluster()).await;
        found.map_err(|_elapsed| {
            let message = format!(
                "cannot connect to any seed: no answer from {seeds} within {limit:?}; nothing was \
                 sent: start the service on each stopped node, such as by `sudo systemctl start \
                 starling`; if it is running, check that the network carries UDP to its port \
                 (docs/operate.md), or allow more time"
            );
            Error::local(ErrorKind::Unreachable, message)
        })??;
        client.core.start_background_task();
        Ok(client)
    }

    /// Returns a client at once, and connects in the background, so that a service can start while
    /// the cluster is down or still forming. Each call waits for the connection until its own
    /// timeout, and then reports why connecting fails. Until then, [`Client::topology`] has no
    /// nodes or buckets.
    ///
    /// # Errors
    /// If the settings or certificates are unusable, or if this is called outside of a tokio
    /// runtime.
    pub fn connect_lazy(self) -> Result<Client, Error> {
        let client = self.build()?;
        client.core.start_background_task();
        Ok(client)
    }

    fn build(self) -> Result<Client, Error> {
        let setup = |message: &str| Err(Error::local(ErrorKind::Setup, message));
        let Some(tls) = &self.tls else {
            return setup(NO_TLS);
        };
        if self.seeds.is_empty() {
            return setup(NO_SEEDS);
        }
        let bad = |error: IdentityError| {
            Error::local(ErrorKind::Setup, error.to_string()).caused_by(error)
        };
        let config = EndpointConfig {
            identity: tls.identity().map_err(bad)?,
            roots: tls.roots().map_err(bad)?,
            accept: None,
            limits: self.limits,
        };
        let zone = self.zone.map(Zone::new).transpose();
        let zone = zone.map_err(|error| Error::local(ErrorKind::Setup, error.to_string()))?;
        let region = self.region.map(Region::new).transpose();
        let region = region.map_err(|error| Error::local(ErrorKind::Setup, error.to_string()))?;
        let place = Place {
            region,
            zone,
            fails_over: self.fails_over,
        };
        let core = ClientCore::new(
            &config,
            self.seeds,
            self.app_name,
            place,
            self.profile,
            self.observer,
            self.listener,
        );
        Ok(Client {
            core: core?,
            tls: Arc::new(tls.clone()),
        })
    }
}

impl Tls {
    /// Trusts the authorities in this PEM file.
    pub fn ca_file(path: impl Into<PathBuf>) -> Self {
        Self {
            authority: Pem::File(path.into()),
            identity: None,
        }
    }

    /// Trusts the authorities in this PEM text.
    pub fn ca_pem(text: impl Into<Vec<u8>>) -> Self {
        Self {
            authority: Pem::Text(text.into()),
            identity: None,
        }
    }

    /// Sets the client's certificate chain and key, as PEM files.
    pub fn identity_files(
        mut self,
        certificates: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.identity = Some((Pem::File(certificates.into()), Pem::File(key.into())));
        self
    }

    /// Sets the client's certificate chain and key, as PEM text.
    pub fn identity_pem(
        mut self,
        certificates: impl Into<Vec<u8>>,
        key: impl Into<Vec<u8>>,
    ) -> Self {
        self.identity = Some((Pem::Text(certificates.into()), Pem::Text(key.into())));
        self
    }

    pub(super) fn roots(&self) -> Result<TrustRoots, IdentityError> {
        TrustRoots::read(&self.authority)
    }

    pub(super) fn identity(&self) -> Result<Option<Identity>, IdentityError> {
        let identity = self.identity.as_ref();
        identity
            .map(|(certificates, key)| Identity::read(certificates, key))
            .transpose()
    }
}

const NO_SEEDS: &str = "no seed is configured; nothing was sent: name at least one node";
const NO_TLS: &str = "no certificate authority is configured; nothing was sent: set \
                      `Tls::ca_file`, or `ca` in the URL";
