//! How many files this process may open. Sockets count too.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::start_error::StartError;

/// Raises the limit as far as the system allows it without more rights.
///
/// # Errors
/// When the node would run out of files. RocksDB refuses all writes then.
pub(super) fn raise_limit() -> Result<(), StartError> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    let allowed = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => maximum,
        Err(error) => {
            tracing::warn!(%error, "the limit of open files could not be raised");
            current
        }
    };
    match allowed {
        Some(allowed) if allowed < NEEDED => Err(StartError::FewFiles {
            allowed,
            needed: NEEDED,
        }),
        Some(_) | None => Ok(()),
    }
}

/// 512 for tables, 64 for HTTP connections, the rest for logs, files that are being written and the
/// node's other files.
const NEEDED: u64 = 768;
