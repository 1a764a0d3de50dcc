//! A node's certificate and key, and the settings of its connections. A running node picks up
//! renewed files.
//!
//! It reads the files regularly, and compares their contents with what it uses. Whether they
//! load also depends on their permissions and on the time, so an unchanged file proves nothing.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::error::StartError;
use crate::clock::Clock;
use crate::config::{self, Config};
use crate::http::{CertificateState, Metrics, SharedHealth};
use crate::net::connection_limits;
use protocol::health::Problem;
use store::Identity as Owner;
use transport::{
    AcceptConfig, ClientAuth, Endpoint, EndpointConfig, Expiry, Identity, IdentityError, TrustRoots,
};

/// The node that the certificate names, and the settings of its socket.
#[derive(Debug)]
pub(super) struct Certified {
    pub(super) owner: Owner,
    pub(super) endpoint: EndpointConfig,
}

impl Certified {
    /// Reads the files of the section `tls`, and checks that they belong together and to a node.
    pub(super) fn read(config: &Config) -> Result<Self, StartError> {
        let tls = &config.tls;
        let identity = Identity::from_files(&tls.cert, &tls.key).map_err(StartError::Identity)?;
        let roots = TrustRoots::from_file(&tls.ca).map_err(StartError::Identity)?;
        let principal = identity.principal();
        let Some(node) = principal.node() else {
            return Err(StartError::NotANode {
                found: principal.clone(),
                file: tls.cert.clone(),
            });
        };
        let owner = Owner {
            cluster: principal.cluster,
            node,
        };
        identity.check_as_node(&roots).map_err(|error| {
            let file = match error {
                IdentityError::BadKey { .. } => &tls.key,
                _ => &tls.cert,
            };
            StartError::Identity(IdentityError::InFile {
                path: file.clone(),
                error: Box::new(error),
            })
        })?;
        let connections = config.limits.client_connections();
        let accept = AcceptConfig {
            client_auth: match tls.client_auth {
                config::ClientAuth::Required => ClientAuth::Required,
                config::ClientAuth::Optional => ClientAuth::Optional,
            },
            max_connections: usize::try_from(connections).unwrap_or(usize::MAX),
            ..AcceptConfig::default()
        };
        let endpoint = EndpointConfig {
            identity: Some(identity),
            roots,
            accept: Some(accept),
            limits: connection_limits(),
        };
        Ok(Self { owner, endpoint })
    }
}

/// Loads renewed certificates, and reports those that expire or cannot be loaded.
#[derive(Debug)]
pub(super) struct CertificateWatch {
    pub(super) endpoint: Arc<Endpoint>,
    /// The settings that the endpoint currently uses.
    pub(super) settings: EndpointConfig,
    pub(super) config: Arc<Config>,
    pub(super) health: Arc<SharedHealth>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) clock: Clock,
}

impl CertificateWatch {
    /// Reads the files regularly, and at once when `reload` is notified. Ends with the runtime.
    pub(super) async fn run(mut self, reload: Arc<Notify>) {
        let mut state = CertificateState {
            clients: self.endpoint.client_expiries(),
            ..CertificateState::default()
        };
        self.describe_own(&mut state);
        let mut reported = Vec::new();
        loop {
            state.now = Duration::from_millis(self.clock.now().wall_ms);
            reported = self.report(&state, &reported);
            let is_asked = tokio::select! {
                () = reload.notified() => true,
                () = tokio::time::sleep(pause(&state)) => false,
            };
            let renewed = self.renew().await;
            match renewed {
                Ok(true) => {
                    tracing::info!("the renewed certificates are in use");
                    self.describe_own(&mut state);
                }
                Ok(false) if is_asked || state.refusal.is_some() => {
                    tracing::info!("the certificate files have not changed");
                }
                Ok(false) | Err(_) => {}
            }
            state.refusal = renewed.err();
            if is_asked {
                reported.clear();
            }
        }
    }

    /// Publishes the state, and logs the problems that were not `reported` yet. Returns all
    /// problems.
    fn report(&self, state: &CertificateState, reported: &[Problem]) -> Vec<Problem> {
        let first = |expiries: &[Expiry]| {
            let seconds = expiries.first().map(|expiry| expiry.at.as_secs());
            let seconds = seconds.and_then(|seconds| i64::try_from(seconds).ok());
            seconds.unwrap_or(i64::MAX)
        };
        self.health.certificates().clone_from(state);
        self.metrics.certificate_end_seconds.set(first(&state.own));
        let clients = first(&state.clients.earliest(1));
        self.metrics.client_certificate_end_seconds.set(clients);
        let problems = state.problems();
        for problem in problems.iter().filter(|new| !reported.contains(new)) {
            match problem {
                Problem::CertificateEnds { .. } => tracing::warn!("{problem}"),
                _ => tracing::error!("{problem}"),
            }
        }
        problems
    }

    /// Reads the files, and uses them if they have changed. Returns whether they have.
    async fn renew(&mut self) -> Result<bool, String> {
        let config = Arc::clone(&self.config);
        let read = tokio::task::spawn_blocking(move || Certified::read(&config)).await;
        let read = read.map_err(|error| error.to_string())?;
        let read = read.map_err(|error| error.to_string())?.endpoint;
        if read.identity == self.settings.identity && read.roots == self.settings.roots {
            return Ok(false);
        }
        self.endpoint
            .renew(&read)
            .map_err(|error| error.to_string())?;
        self.settings = read;
        Ok(true)
    }

    fn describe_own(&self, state: &mut CertificateState) {
        let (own, roots) = (self.settings.identity.as_ref(), &self.settings.roots);
        state.own = own.map_or_else(Vec::new, |own| own.expiries(roots));
        let old = own.filter(|own| own.has_old_authority(roots));
        state.own_with_old_authority = old.map(|own| own.principal().role.clone());
        state.trusts_old_authority = roots.are_several();
    }
}

/// Returns how long to wait before the files are read again.
fn pause(state: &CertificateState) -> Duration {
    let is_imminent = |own: &Expiry| own.ends_connections() && own.at <= state.now + LOOK_EVERY;
    if state.refusal.is_some() || state.own.iter().any(is_imminent) {
        RETRY_EVERY
    } else {
        LOOK_EVERY
    }
}

/// How often to look for renewed files.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// How often to look while the files cannot be used, or a certificate is about to expire.
const RETRY_EVERY: Duration = Duration::from_secs(1);
