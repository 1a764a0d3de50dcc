//! The only module that reads the wall clock.

use rustls_pki_types::UnixTime;

/// Returns the time by which certificates are valid.
pub(crate) fn wall() -> UnixTime {
    UnixTime::now()
}
