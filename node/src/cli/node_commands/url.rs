//! The URLs that commands write for their users.

use std::path::Path;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use authority::{CA_CERTIFICATE, CertificateFiles};

/// Returns the URL parameters that authenticate a client whose files are in `certs`. They contain
/// nothing that a shell would interpret between single quotes.
pub(super) fn url_parameters(certs: &Path, client: &str) -> String {
    let files = CertificateFiles::named(certs, client);
    format!(
        "ca={}&cert={}&key={}",
        encode(&certs.join(CA_CERTIFICATE)),
        encode(&files.certificate),
        encode(&files.private_key)
    )
}

fn encode(path: &Path) -> String {
    percent_encode(path.as_os_str().as_encoded_bytes(), ESCAPED).to_string()
}

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'.')
    .remove(b'_')
    .remove(b'-');

#[cfg(test)]
mod tests {
    use super::{Path, encode};

    #[test]
    fn any_path_fits_in_a_url() {
        assert_eq!(
            encode(Path::new("/tmp/a b&c=é/ca.pem")),
            "/tmp/a%20b%26c%3D%C3%A9/ca.pem"
        );
    }
}
