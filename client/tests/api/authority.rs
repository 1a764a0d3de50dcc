//! The certificates of the fake nodes and of their clients.

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, SanType};

use crate::api::fake::CLUSTER;
use starling::transport::SERVER_NAME;

pub(crate) struct Authority {
    certificate: rcgen::Certificate,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).expect("no names are good names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("keys can be made");
        let certificate = params.self_signed(&key).expect("we hold the key");
        Self {
            certificate,
            issuer: Issuer::new(params, key),
        }
    }

    pub(crate) fn pem(&self) -> String {
        self.certificate.pem()
    }

    /// A certificate and its key, for `node/ID` or `client/NAME`.
    pub(crate) fn issue(&self, role: &str) -> (String, String) {
        let mut params =
            CertificateParams::new(vec![SERVER_NAME.to_owned()]).expect("it is a DNS name");
        let uri = format!("starling://{CLUSTER}/{role}");
        params
            .subject_alt_names
            .push(SanType::URI(uri.try_into().expect("it is ASCII")));
        let key = KeyPair::generate().expect("keys can be made");
        let certificate = params
            .signed_by(&key, &self.issuer)
            .expect("we hold the key");
        (certificate.pem(), key.serialize_pem())
    }
}
