//! The problems that follow from the certificates of a node and its clients.

use std::time::Duration;

use protocol::health::Problem;
use transport::{ClientExpiries, Expiry, Role};

/// What a node knows about the certificates that its connections depend on.
#[derive(Clone, Debug, Default)]
pub(crate) struct CertificateState {
    /// The time since the Unix epoch.
    pub(crate) now: Duration,
    /// The node's own certificate, and those that it depends on.
    pub(crate) own: Vec<Expiry>,
    /// The node, if its certificate is not from the newest authority.
    pub(crate) own_with_old_authority: Option<Role>,
    /// Whether the node trusts another authority besides the newest.
    pub(crate) trusts_old_authority: bool,
    /// The certificate expiries and old authorities of connected clients. Other nodes report their
    /// own.
    pub(crate) clients: ClientExpiries,
    /// Why the certificate files cannot be loaded.
    pub(crate) refusal: Option<String>,
}

impl CertificateState {
    /// Returns the certificates that the node depends on, each with the second of its expiry.
    pub(crate) fn expiries(&self) -> Vec<(String, u64)> {
        let own = self.own.iter();
        own.map(|expiry| (expiry.certificate.to_string(), expiry.at.as_secs()))
            .collect()
    }

    /// Returns the roles that still depend on an authority that is being replaced.
    pub(crate) fn with_old_authority(&self) -> Vec<Role> {
        let own = self.own_with_old_authority.iter().cloned();
        own.chain(self.clients.with_old_authority(MOST_NAMES))
            .collect()
    }

    /// Returns the problems with certificates.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let now = self.now;
        let own = self.own.iter().filter(|own| own.is_near(now)).map(|own| {
            let what = own.describe(now);
            let next = own.advice();
            if own.has_passed(now) && own.ends_connections() {
                Problem::CertificateExpired { what, next }
            } else {
                Problem::CertificateEnds { what, next }
            }
        });
        let clients = self.clients.earliest(MOST_CLIENTS + self.own.len());
        let clients = clients
            .iter()
            .filter(|client| client.is_near(now) && !self.own.contains(client))
            .take(MOST_CLIENTS)
            .map(|client| Problem::CertificateEnds {
                what: format!("a client is connected, and {}", client.describe(now)),
                next: client.advice(),
            });
        let refusal = self.refusal.clone().map(Problem::RenewalRefused);
        own.chain(refusal).chain(clients).collect()
    }
}

/// How many certificates of clients are reported. Later ones follow when these are renewed.
const MOST_CLIENTS: usize = 5;
/// How many clients with an old authority are reported.
const MOST_NAMES: usize = 100;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{CertificateState, Expiry};
    use protocol::server::{Health, Readiness, Statistics};
    use ring::NodeId;
    use transport::{ChainPart, Role};

    const DAY: Duration = Duration::from_secs(24 * 3_600);

    /// Returns the readiness on a day, if a certificate expires on day 100.
    fn on_day(day: u32, certificate: &ChainPart) -> Readiness {
        let mut health = Health::default();
        health.state.initialised = true;
        let statistics = Statistics {
            vnodes: 1,
            ..Statistics::default()
        };
        let at = 100 * DAY;
        let certificate = certificate.clone();
        let state = CertificateState {
            now: day * DAY,
            own: vec![Expiry { at, certificate }],
            ..CertificateState::default()
        };
        health.readiness(&statistics, &state.problems())
    }

    #[test]
    fn every_certificate_of_the_chain_is_reported_a_month_before_it_expires() {
        for (certificate, ends_connections) in [
            (ChainPart::Leaf(Role::Node(NodeId(1))), true),
            (ChainPart::Intermediate("CN=issuing".to_owned()), true),
            (ChainPart::Authority("CN=root".to_owned()), false),
        ] {
            assert_eq!(on_day(70, &certificate).problems, []);
            let soon = on_day(71, &certificate);
            let warning = format!("{certificate} expires in 29 days, at Apr 11 00:00:00 1970");
            assert!(
                soon.is_ready && soon.to_string().contains(&warning),
                "{soon}"
            );
            assert!(on_day(100, &certificate).is_ready);
            let late = on_day(101, &certificate);
            assert!(late.to_string().contains("expired at"), "{late}");
            assert_eq!(late.is_ready, !ends_connections);
        }
    }
}
