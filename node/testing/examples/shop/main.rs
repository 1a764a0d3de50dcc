//! A small shop on axum: carts, stock that is never oversold, orders with a form and a listing, and
//! a session token in a header.
//!
//! ```console
//! $ STARLING_URL=... cargo run -p starling-testing --example shop
//! $ curl -X POST localhost:3000/stock/tea/10
//! $ curl -i -X POST localhost:3000/carts/ada/tea/2
//! $ curl localhost:3000/carts/ada -H 'Shop-Session: ...'
//! $ curl localhost:3000/orders/17 --json '{"address": "Paris"}'
//! $ curl localhost:3000/orders
//! $ curl localhost:3000/customers/ada/open-orders
//! ```
//!
//! Only its tests need `starling-testing`.

mod orders;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use axum::extract::{Path, Request, State};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use tokio::net::TcpListener;

use starling::field::Counter;
use starling::{Client, Document, Error, ErrorKind, Kind, Outcome, Session};

type Cart = BTreeMap<String, Counter>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // One client for the whole process. Its clones share the connections.
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    let listener = TcpListener::bind("127.0.0.1:3000").await?;
    Ok(axum::serve(listener, shop(client).await?).await?)
}

async fn shop(client: Client) -> Result<Router, Error> {
    client.create_bucket("shop-carts").kind(Kind::Map).await?;
    client
        .create_bucket("shop-stock")
        .kind(Kind::BoundedCounter)
        .await?;
    orders::prepare(&client).await?;
    Ok(Router::new()
        .merge(orders::routes(&client))
        .route("/stock/{item}/{count}", post(deliver))
        .route("/carts/{user}", get(show_cart))
        .route("/carts/{user}/{item}/{count}", post(reserve))
        .layer(middleware::from_fn_with_state(client, in_session)))
}

/// A caller that sends the token back sees its own writes, at any instance of the shop.
async fn in_session(
    State(client): State<Client>,
    mut request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let session = match request.headers().get(SESSION) {
        Some(token) => client.resume(token.to_str().unwrap_or_default())?,
        None => client.session(),
    };
    request.extensions_mut().insert(session.clone());
    let mut response = next.run(request).await;
    if let Ok(token) = HeaderValue::try_from(session.token()) {
        response.headers_mut().insert(SESSION, token);
    }
    Ok(response)
}

async fn deliver(
    Extension(session): Extension<Session>,
    Path((item, count)): Path<(String, u32)>,
) -> Result<(), Failure> {
    session
        .bucket("shop-stock")
        .bounded_counter(item)
        .add(count.into())
        .await?;
    Ok(())
}

/// Takes the stock first. A crash between the two writes leaves an item unsold, and never oversold.
async fn reserve(
    Extension(session): Extension<Session>,
    Path((user, item, count)): Path<(String, String, u32)>,
) -> Result<(), Failure> {
    let stock = session.bucket("shop-stock").bounded_counter(item.as_str());
    stock.spend(count.into()).await?;
    let add = |cart: &mut Cart| *cart.entry(item.clone()).or_default() += count.into();
    let Err(error) = session.documents("shop-carts").edit(user, add).await else {
        return Ok(());
    };
    // After any other outcome, the item may be in the cart.
    if error.outcome() == Outcome::NotApplied {
        stock.add(count.into()).await?;
    }
    Err(error.into())
}

async fn show_cart(
    Extension(session): Extension<Session>,
    Path(user): Path<String>,
) -> Result<Json<Document<Cart>>, Failure> {
    let carts = session.documents("shop-carts");
    Ok(Json(carts.get_or_default(user).await?))
}

struct Failure(Error);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        match self.0.kind() {
            _ if self.0.is_sold_out() => (StatusCode::CONFLICT, "sold out\n"),
            ErrorKind::NotFound => (StatusCode::NOT_FOUND, "no such order\n"),
            ErrorKind::AlreadyExists => (StatusCode::CONFLICT, "the order exists\n"),
            ErrorKind::BadRequest
            | ErrorKind::BadContext
            | ErrorKind::BadOperation
            | ErrorKind::TooLarge => (StatusCode::BAD_REQUEST, "bad request\n"),
            _ => (StatusCode::SERVICE_UNAVAILABLE, "try again\n"),
        }
        .into_response()
    }
}

const SESSION: &str = "shop-session";
