//! Who asks, and whether that user may.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, StatusCode, header};
use percent_encoding::percent_decode_str;

use crate::problem::Problem;
use crate::secrets::{cookie_name, is_session};
use crate::state::Gateway;
use listener::{Access, Account, Login, User, WRONG_PASSWORD_PAUSE};

/// What handlers get of the user who asks.
pub(crate) type Asker = axum::Extension<Arc<User>>;

/// What a request needs of its user.
#[derive(Debug, Default)]
pub(crate) struct Needs {
    buckets: Vec<(String, Access)>,
    dashboard: bool,
}

impl Needs {
    pub(crate) fn of(request: &Parts, is_change: bool) -> Self {
        let path = request.uri.path();
        let access = if is_change {
            Access::Write
        } else {
            Access::Read
        };
        let Some(below) = path.strip_prefix("/v1/buckets/") else {
            return Self {
                // Only the controls of a demo change something, and they concern all buckets.
                buckets: Vec::from_iter(is_change.then(|| ("*".to_owned(), access))),
                dashboard: !["/v1/buckets", "/v1/openapi.json"].contains(&path),
            };
        };
        let first = |text: &str| text.split('/').next().unwrap_or_default().to_owned();
        let bucket = percent_decode_str(&first(below))
            .decode_utf8_lossy()
            .into_owned();
        let query = request.uri.query().unwrap_or_default();
        let parameters = serde_urlencoded::from_str::<Vec<(String, String)>>(query);
        let checkpoints = parameters
            .into_iter()
            .flatten()
            .filter(|it| it.0 == "checkpoint");
        let checkpoints = checkpoints.map(|(_, checkpoint)| (first(&checkpoint), Access::Read));
        Self {
            buckets: [(bucket, access)].into_iter().chain(checkpoints).collect(),
            dashboard: false,
        }
    }

    pub(crate) fn check(&self, user: &User) -> Result<(), Problem> {
        let mut buckets = self.buckets.iter();
        buckets.try_for_each(|(bucket, access)| check_bucket(user, bucket, *access))?;
        match self.dashboard && !user.sees_dashboard() {
            true => Err(denied(user, "see the dashboard or the status")),
            false => Ok(()),
        }
    }
}

pub(crate) fn check_bucket(user: &User, bucket: &str, access: Access) -> Result<(), Problem> {
    match access {
        _ if user.has_bucket(bucket, access) => Ok(()),
        Access::Read => Err(denied(user, &format!("read bucket {bucket}"))),
        Access::Write | Access::Flush => Err(denied(user, &format!("write bucket {bucket}"))),
    }
}

/// Checks a password. A wrong one takes a while.
pub(crate) async fn log_in(
    gateway: &Gateway,
    password: &str,
    request: &Extensions,
) -> Option<Login> {
    let unknown = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let from = request.get::<Account>().map_or(unknown, Account::peer);
    let login = (gateway.credentials).log_in(None, password.trim().as_bytes(), from);
    if login.is_none() {
        tokio::time::sleep(WRONG_PASSWORD_PAUSE).await;
    }
    login
}

pub(crate) async fn login_of_bearer(gateway: &Gateway, request: &Parts) -> Option<Login> {
    let value = request.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, password) = value.split_once(' ')?;
    let password = scheme.eq_ignore_ascii_case("bearer").then_some(password)?;
    log_in(gateway, password, &request.extensions).await
}

/// A session opens only the dashboard: other servers on this host get the cookie too.
pub(crate) fn login_of_session(gateway: &Gateway, headers: &HeaderMap) -> Option<Login> {
    let session = session_in(gateway, headers)?;
    viewers(gateway).find(|login| is_session(login, session))
}

/// Returns the session that a browser has sent, which may have ended.
pub(crate) fn session_in<'a>(gateway: &Gateway, headers: &'a HeaderMap) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter();
    // The cookies of other applications on this host share the line, and may hold any bytes.
    let cookies = lines.flat_map(|line| line.as_bytes().split(|&byte| byte == b';'));
    let cookies = cookies.filter_map(|cookie| str::from_utf8(cookie).ok());
    let mut cookies = cookies.filter_map(|cookie| cookie.trim().split_once('='));
    let own = cookie_name(&gateway.client);
    let (_, session) = cookies.find(|(name, _)| *name == own)?;
    Some(session).filter(|session| !session.is_empty())
}

/// Returns the logins that open the dashboard.
pub(crate) fn viewers(gateway: &Gateway) -> impl Iterator<Item = Login> {
    let logins = gateway.credentials.logins().into_iter();
    logins.filter(|login| login.user().is_some_and(|user| user.sees_dashboard()))
}

fn denied(user: &User, what: &str) -> Problem {
    let name = user.name();
    let detail = format_args!(
        "user {name} may not {what}; nothing was done: see the gateway's --token-file"
    );
    Problem::new(StatusCode::FORBIDDEN, "denied", detail)
}
