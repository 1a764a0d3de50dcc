//! One trace through three nodes, and `--explain`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use anyhow::ensure;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::post;
use axum::{Json, Router};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::process::Command;

use super::output_of;
use starling_tests::cluster::{Cluster, Options, starling, until};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const CALLER: &str = "b7ad6b7169203331";

/// Starts a collector that refuses its first batches for the time being. Returns its URL, and the
/// spans that it accepts, each with its `node`.
async fn collector() -> anyhow::Result<(String, Arc<Mutex<Vec<Value>>>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let spans = Arc::<Mutex<Vec<_>>>::default();
    let (url, all) = (
        format!("http://{}", listener.local_addr()?),
        Arc::clone(&spans),
    );
    let refusals = Arc::new(Mutex::new(vec![
        StatusCode::SERVICE_UNAVAILABLE,
        StatusCode::TOO_MANY_REQUESTS,
    ]));
    let receive = move |Json(mut body): Json<Value>| async move {
        if let Some(refusal) = refusals.lock().unwrap().pop() {
            return (refusal, [("retry-after", "1")]).into_response();
        }
        let mut own = body["resourceSpans"][0].take();
        let node = own["resource"]["attributes"][2]["value"]["stringValue"].take();
        for span in own["scopeSpans"][0]["spans"].as_array_mut().unwrap() {
            span["node"] = node.clone();
            all.lock().unwrap().push(span.take());
        }
        StatusCode::OK.into_response()
    };
    tokio::spawn(
        axum::serve(listener, Router::new().route("/v1/traces", post(receive))).into_future(),
    );
    Ok((url, spans))
}

/// Returns whether three nodes have reported a write, and no span lacks its parent.
fn is_complete(spans: &[Value]) -> bool {
    let writers = spans
        .iter()
        .filter(|span| span["name"].as_str().unwrap().ends_with(" write"));
    let nodes: BTreeSet<_> = writers.map(|writer| writer["node"].as_str()).collect();
    let has_parent = |span: &Value| {
        span["parentSpanId"] == CALLER
            || spans
                .iter()
                .any(|other| other["spanId"] == span["parentSpanId"])
    };
    let is_whole = spans.iter().all(has_parent) && spans.iter().any(|span| span["name"] == "store");
    nodes.len() == 3 && is_whole
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sampled_write_has_spans_at_all_owners_and_others_have_none() -> anyhow::Result<()> {
    let (url, spans) = collector().await?;
    let mut cluster = Cluster::start(Options::default()).await?;
    for at in 0..3 {
        cluster.node(at).stop().await?;
        cluster
            .node(at)
            .configure(&format!("[traces]\nendpoint = \"{url}\"\n"))?;
        cluster.node(at).start()?;
    }
    cluster.wait_ready().await?;
    let client = cluster.client().await?;
    client.create_bucket("carts").await?;
    until("all owners answer", async || {
        client.bucket("carts").get("ada").r(3).await.ok().map(drop)
    })
    .await?;
    for (trace, flags) in [(&*TRACE.replace('a', "b"), "00"), (TRACE, "01")] {
        let mut command = Command::new(starling()?);
        command.args([
            "--seed",
            &cluster.url(),
            "put",
            "carts",
            "secret",
            flags,
            "-w",
            "3",
        ]);
        output_of(command.env("TRACEPARENT", format!("00-{trace}-{CALLER}-{flags}"))).await?;
    }
    let spans = until("all nodes have reported", async || {
        let spans = spans.lock().unwrap().clone();
        is_complete(&spans).then_some(spans)
    })
    .await?;
    for span in &spans {
        ensure!(
            span["traceId"] == TRACE && !span.to_string().contains("secret"),
            "{span}"
        );
    }

    let explained = cluster.run_line("get carts secret -r 3 --explain").await?;
    explained.expect(
        4,
        &[
            "read of carts secret at n",
            "queue",
            "store",
            "n1",
            "n2",
            "n3",
        ],
    )?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plain_collector_needs_no_certificate_authorities() -> anyhow::Result<()> {
    let (url, _) = collector().await?;
    let mut cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let none = cluster.directory().join("no-authorities");
    std::fs::create_dir(&none)?;
    std::fs::write(none.join("empty.pem"), "")?;
    let node = cluster.node(0);
    node.stop().await?;
    node.set_launcher(vec![
        "env".to_owned(),
        format!("SSL_CERT_DIR={}", none.display()),
        format!("SSL_CERT_FILE={}", none.join("empty.pem").display()),
        format!("STARLING_TRACES_ENDPOINT={url}"),
    ]);
    node.start()?;
    node.wait_ready().await?;
    cluster.finish()
}
