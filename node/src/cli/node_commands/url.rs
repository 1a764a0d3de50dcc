//! The URLs that commands write for their users.

use std::path::Path;

use authority::{CA_CERTIFICATE, CertificateFiles};

/// Returns the URL parameters that authenticate a client whose files are in `certs`. They contain
/// nothing that a shell would interpret between single quotes.
pub(super) fn url_parameters(certs: &Path, client: &str) -> String {
    let files = CertificateFiles::named(certs, client);
    format!(
        "ca={}&cert={}&key={}",
        percent_encode(&certs.join(CA_CERTIFICATE)),
        percent_encode(&files.certificate),
        percent_encode(&files.private_key)
    )
}

fn percent_encode(path: &Path) -> String {
    let mut text = String::new();
    for byte in path.as_os_str().as_encoded_bytes() {
        if byte.is_ascii_alphanumeric() || b"/._-".contains(byte) {
            text.push(char::from(*byte));
        } else {
            text += &format!("%{byte:02x}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{Path, percent_encode};

    #[test]
    fn any_path_fits_in_a_url() {
        assert_eq!(
            percent_encode(Path::new("/tmp/a b&c=é/ca.pem")),
            "/tmp/a%20b%26c%3d%c3%a9/ca.pem"
        );
    }
}
