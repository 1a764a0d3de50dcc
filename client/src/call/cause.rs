//! What an error of the transport means for the retries of a call.

use transport::TransportError;
use wire::FailureKind;
use wire::call::Cause;

pub(super) fn cause_of(error: &TransportError) -> Cause {
    match error {
        TransportError::AddressInUse { .. }
        | TransportError::Bind { .. }
        | TransportError::Unreachable { .. }
        | TransportError::ConnectTimeout { .. }
        | TransportError::Refused { .. }
        | TransportError::WrongNode { .. }
        | TransportError::Closed { .. } => Cause::Unreachable,
        TransportError::Identity(_)
        | TransportError::Setup { .. }
        | TransportError::WrongCluster { .. }
        | TransportError::CertificateRequired
        | TransportError::NotANode { .. }
        | TransportError::Unidentified { .. }
        | TransportError::UntrustedAuthority { .. }
        | TransportError::CertificateRefused { .. }
        | TransportError::VersionMismatch { .. } => Cause::Denied,
        TransportError::Revoked { .. } => Cause::Failed(FailureKind::Denied),
        TransportError::FrameTooLarge { .. } => Cause::TooLarge,
        TransportError::BadFrame { .. }
        | TransportError::ConnectionLost { .. }
        | TransportError::NoReply { .. } => Cause::ConnectionLost,
        TransportError::Deadline { .. } => Cause::NoAnswer,
        TransportError::Overloaded { .. } => Cause::QueueFull,
    }
}

#[cfg(test)]
mod tests {
    use super::{Cause, TransportError, cause_of};

    #[test]
    fn no_connection_and_a_lost_connection_are_different_causes() {
        let lost = TransportError::ConnectionLost {
            reason: String::new(),
        };
        let closed = TransportError::Closed {
            reason: String::new(),
        };
        assert_eq!(cause_of(&lost), Cause::ConnectionLost);
        assert_eq!(cause_of(&closed), Cause::Unreachable);
        for error in [lost, closed] {
            let is_lost = cause_of(&error) == Cause::ConnectionLost;
            assert_eq!(error.request_may_have_arrived(), is_lost);
        }
    }
}
