//! Authenticates a connection, and checks the rights of its user.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;

use super::request::Request;
use crate::resp::Reply;
use listener::{Access, Login, User, WRONG_PASSWORD_PAUSE};

/// A name, if the client has one, and a password.
pub(super) type Claim<'a> = (Option<&'a [u8]>, &'a [u8]);

/// Returns the user of a connection, if it has one.
pub(super) fn user_of(login: Option<&Login>) -> Result<Arc<User>, Reply> {
    let missing = || Reply::Error(NO_AUTH.to_owned());
    login.and_then(Login::user).ok_or_else(missing)
}

pub(super) fn check(user: &User, database: u8, access: Access) -> Result<(), Reply> {
    let verb = match access {
        _ if user.has_database(database, access) => return Ok(()),
        Access::Read => "read",
        Access::Write => "write",
        Access::Flush => "flush",
    };
    Err(Reply::Refusal(format!(
        "NOPERM user {} may not {verb} database {database}; nothing was done",
        user.name()
    )))
}

/// Parses the words of `AUTH`.
pub(super) fn claim(words: &[Bytes]) -> Result<Claim<'_>, Reply> {
    match words {
        [password] => Ok((None, password)),
        [name, password] => Ok((Some(name), password)),
        _ => Err(Reply::syntax_error()),
    }
}

/// Returns the request that answers a wrong password. The next guess has to wait for it.
pub(super) fn wrong_password() -> Request {
    let pause = async { tokio::time::sleep(WRONG_PASSWORD_PAUSE).await };
    Request::alone(pause.map(|()| Reply::Error(WRONG_PASS.to_owned())).boxed())
}

const NO_AUTH: &str = "NOAUTH Authentication required: put the front's token into the URL, as in \
                       redis://:TOKEN@host";
const WRONG_PASS: &str = "WRONGPASS the password or the user is wrong: use the front's token, or a \
    user from its --token-file";
