//! Orders: placing one, editing it in a form, listing all, and listing a customer's open orders.

use std::collections::BTreeMap;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::{Deserialize, Serialize};

use super::Failure;
use starling::field::{List, Whole};
use starling::{Client, Context, Documents, Error, ValueOrder};

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Order {
    address: String,
    is_gift: bool,
    notes: List<String>,
    status: Whole<Status>,
}

/// One register, so that a compound index can cover all three members.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Status {
    customer: String,
    is_open: bool,
    /// The time in the form of RFC 3339.
    placed: String,
}

/// The fields that a customer may change, and two hidden fields that come back as they were sent.
#[derive(Serialize, Deserialize)]
struct Form {
    address: String,
    is_gift: bool,
    new_note: Option<String>,
    shown: Order,
    context: Context,
}

#[derive(Serialize)]
struct Page {
    /// An unreadable order is `null`, and does not hide the others.
    orders: BTreeMap<String, Option<Order>>,
    next: Option<String>,
}

type Orders = State<Documents<Order>>;

pub(super) async fn prepare(client: &Client) -> Result<(), Error> {
    client.create_bucket(BUCKET).documents::<Order>().await?;
    client
        .create_index(BUCKET, "status")
        .named("by-customer")
        .member("customer", ValueOrder::Text)
        .member("is_open", ValueOrder::Text)
        .member("placed", ValueOrder::Times)
        .await?;
    Ok(())
}

pub(super) fn routes(client: &Client) -> Router {
    Router::new()
        .route("/customers/{customer}/open-orders", get(list_open))
        .route("/orders", get(list))
        .route("/order-pages/{cursor}", get(list))
        .route("/orders/{id}", get(show_form).post(place))
        .route("/orders/{id}/forms/{form_id}", post(submit_form))
        .with_state(client.documents(BUCKET))
}

async fn place(
    orders: Orders,
    Path(id): Path<String>,
    Json(order): Json<Order>,
) -> Result<(), Failure> {
    orders.create(id, order).await?;
    Ok(())
}

async fn show_form(orders: Orders, Path(id): Path<String>) -> Result<Response, Failure> {
    let Some(order) = orders.get(id).await? else {
        return Ok(StatusCode::NOT_FOUND.into_response());
    };
    let form = Form {
        address: order.address.clone(),
        is_gift: order.is_gift,
        new_note: None,
        context: order.context().clone(),
        shown: order.into_value(),
    };
    Ok(Json(form).into_response())
}

/// The browser chooses a random id for each form, so a double click counts once.
async fn submit_form(
    orders: Orders,
    Path((id, form_id)): Path<(String, String)>,
    Json(form): Json<Form>,
) -> Result<(), Failure> {
    let mut submitted = form.shown.clone();
    submitted.address = form.address;
    submitted.is_gift = form.is_gift;
    submitted.notes.extend(form.new_note);
    orders
        .save_changes(id, &form.shown, &submitted, form.context)
        .idempotency_key(&form_id)
        .await?;
    Ok(())
}

async fn list(orders: Orders, cursor: Option<Path<String>>) -> Result<Json<Page>, Failure> {
    let cursor = cursor.map(|Path(cursor)| cursor).unwrap_or_default();
    let mut listing = orders.list().page_size(20).resume(&cursor);
    let page = listing.next_page().await?.into_iter();
    let orders = page
        .filter_map(|(key, order)| {
            // Each order was placed under the id in its URL, so its key is text.
            let id = key.partition_text()?.to_owned();
            Some((id, order.ok().map(|order| order.into_value())))
        })
        .collect();
    Ok(Json(Page {
        orders,
        next: listing.cursor(),
    }))
}

/// Returns the ids of the newest twenty open orders.
async fn list_open(
    orders: Orders,
    Path(customer): Path<String>,
) -> Result<Json<Vec<String>>, Failure> {
    let open = orders.find("by-customer").eq(customer).eq(true);
    let page = open.descending().page_size(20).next_page().await?;
    let ids = page.iter().filter_map(|(key, _)| key.partition_text());
    Ok(Json(ids.map(str::to_owned).collect()))
}

const BUCKET: &str = "shop-orders";
