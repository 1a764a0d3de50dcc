//! The optional bytes before a request, which say how a node should schedule it.
//!
//! ```text
//!   0xfd if it insists | 0xfc if it is background work | the message
//! ```
//!
//! No message begins with either byte.

/// How a node should schedule a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Markers {
    /// The node serves the request even if the node lags, because the other owners lag too. Only
    /// for a node that has answered with [`FailureCode::LAGGING`](crate::FailureCode::LAGGING).
    pub insists: bool,
    /// The request gives way to live traffic.
    pub is_background: bool,
}

impl Markers {
    /// Returns the bytes to send before the message.
    pub fn bytes(self) -> impl Iterator<Item = u8> {
        let markers = [
            self.insists.then_some(INSISTS),
            self.is_background.then_some(BACKGROUND),
        ];
        markers.into_iter().flatten()
    }

    /// Splits a frame into its markers and its message.
    #[must_use]
    pub fn split(mut frame: &[u8]) -> (Self, &[u8]) {
        let [insists, is_background] = [INSISTS, BACKGROUND].map(|marker| {
            let rest = frame.strip_prefix(&[marker]);
            frame = rest.unwrap_or(frame);
            rest.is_some()
        });
        (
            Self {
                insists,
                is_background,
            },
            frame,
        )
    }
}

const INSISTS: u8 = 0xfd;
const BACKGROUND: u8 = 0xfc;
