//! The shop on a real cluster.

use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::orders::Order;
use super::{SESSION, shop};
use starling::Documents;
use starling_testing::TestCluster;

/// Starts an instance of the shop. Returns a function that makes requests to it.
async fn open(cluster: &TestCluster) -> impl Fn(Method, &str) -> RequestBuilder + use<> {
    let router = shop(cluster.client().await.unwrap()).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, router).into_future());
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    move |method, path| http.request(method, format!("http://{address}{path}"))
}

#[tokio::test]
async fn nothing_is_oversold_and_a_cart_is_seen_at_another_instance_with_a_node_down() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let first = open(&cluster).await;
    let second = open(&cluster).await;
    let post = async |path| first(Method::POST, path).send().await.unwrap();
    assert_eq!(post("/stock/tea/3").await.status(), StatusCode::OK);
    let reserved = post("/carts/ada/tea/2").await;
    assert_eq!(reserved.status(), StatusCode::OK);
    assert_eq!(
        post("/carts/eve/tea/2").await.status(),
        StatusCode::CONFLICT
    );

    cluster.kill(0);
    let request = second(Method::GET, "/carts/ada").header(SESSION, &reserved.headers()[SESSION]);
    assert_eq!(
        request.send().await.unwrap().text().await.unwrap(),
        r#"{"tea":2}"#
    );
}

#[tokio::test]
async fn a_forged_token_is_refused_and_an_outage_is_reported() {
    let mut cluster = TestCluster::start(1).await.unwrap();
    let shop = open(&cluster).await;
    let forged = shop(Method::GET, "/carts/ada").header(SESSION, "forged");
    assert_eq!(
        forged.send().await.unwrap().status(),
        StatusCode::BAD_REQUEST
    );
    cluster.pause(0);
    let response = shop(Method::GET, "/carts/ada").send().await.unwrap();
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test]
async fn two_browsers_edit_one_order_and_the_listing_shows_both_changes() {
    assert_eq!(Documents::<Order>::check(), []);
    let cluster = TestCluster::start(3).await.unwrap();
    let shop = open(&cluster).await;
    let get = async |path| -> Value {
        let response = shop(Method::GET, path).send().await.unwrap();
        response.text().await.unwrap().parse().unwrap()
    };
    let post = async |path, body: &Value| {
        let request = shop(Method::POST, path).header("content-type", "application/json");
        request
            .body(body.to_string())
            .send()
            .await
            .unwrap()
            .status()
    };
    let status = |is_open, placed| json!({"customer": "ada", "is_open": is_open, "placed": placed});
    let order = json!({"address": "London", "status": status(true, "2027-01-04T09:30:00Z")});
    assert_eq!(post("/orders/17", &order).await, StatusCode::OK);
    assert_eq!(post("/orders/17", &order).await, StatusCode::CONFLICT);

    let (mut first, mut second) = (get("/orders/17").await, get("/orders/17").await);
    first["address"] = json!("Paris");
    second["is_gift"] = json!(true);
    second["new_note"] = json!("Ring twice");
    for _ in 0..2 {
        assert_eq!(post("/orders/17/forms/a", &first).await, StatusCode::OK);
        assert_eq!(post("/orders/17/forms/b", &second).await, StatusCode::OK);
    }
    let mut merged = json!({"address": "Paris", "is_gift": true, "notes": ["Ring twice"]});
    merged["status"] = order["status"].clone();
    assert_eq!(
        get("/orders").await,
        json!({"orders": {"17": merged}, "next": null})
    );

    for (path, is_open) in [("/orders/18", true), ("/orders/19", false)] {
        let order = json!({"status": status(is_open, "2027-01-04T09:00:00-01:00")});
        assert_eq!(post(path, &order).await, StatusCode::OK);
    }
    assert_eq!(get("/customers/ada/open-orders").await, json!(["18", "17"]));
}
