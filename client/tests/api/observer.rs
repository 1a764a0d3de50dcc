//! Tests of the spans and observations of operations.

use std::io::Write;
use std::sync::{Arc, Mutex};

use tracing_subscriber::fmt::format::FmtSpan;

use crate::api::fake::{Action, FakeCluster, failed, read, written};
use starling::wire::{FailureKind, Request, State};
use starling::{Observation, Observer, Outcome};

/// Starts a node that has one value and refuses to write the key `bad`.
fn cluster() -> FakeCluster {
    FakeCluster::start(1, |_, request| match request {
        Request::Read(asked) if asked.key.partition.as_slice() == b"silent" => Action::Silence,
        Request::Read(_) => read(State::Value(Vec::new()), b""),
        Request::Write(write) if write.partition.as_slice() == b"bad" => {
            failed(FailureKind::BadRequest, Outcome::NotApplied)
        }
        _ => written(b""),
    })
}

/// Stores the text that is written to it, and a line for each observation.
#[derive(Clone, Default)]
struct TextLog(Arc<Mutex<Vec<u8>>>);

impl TextLog {
    fn text(&self) -> String {
        let bytes = self.0.lock().expect("no thread panics with the lock");
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Write for TextLog {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0
            .lock()
            .expect("no thread panics with the lock")
            .write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Observer for TextLog {
    fn operation_ended(&self, operation: &Observation<'_>) {
        let Observation {
            name,
            bucket,
            attempts,
            end,
            ..
        } = operation;
        let has_token = operation.token.is_some();
        let line = format!("{name} {bucket} {attempts} {end} {has_token}\n");
        self.clone()
            .write_all(line.as_bytes())
            .expect("memory can be written");
    }
}

#[tokio::test]
async fn an_observer_gets_the_end_of_each_operation() {
    let fake = cluster();
    let log = TextLog::default();
    let client = fake
        .builder()
        .observer(log.clone())
        .connect()
        .await
        .unwrap();
    let values = client.bucket("values");
    values.put("ada", "x").await.unwrap();
    assert!(values.get("ada").await.unwrap().siblings().is_empty());
    values.put("bad", "x").await.unwrap_err();
    // This read is dropped while the node does not answer.
    let mut silent = values.get("silent").into_future();
    wait_for_requests(&fake, 4, &mut silent).await;
    drop(silent);
    let expected = "write values 1 ok true\nread values 1 ok true\n\
                    write values 1 bad request true\nread values 1 cancelled true\n";
    assert_eq!(log.text(), expected);
}

#[tokio::test]
async fn each_operation_is_a_span_without_the_key() {
    let fake = cluster();
    let log = TextLog::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::DEBUG)
        .with_span_events(FmtSpan::CLOSE)
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .finish();
    let client = fake.client().await;
    // While there is only one subscriber, the first thread to reach a span decides for all threads
    // whether it is enabled. That may be another test, which has no subscriber.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let guard = tracing::subscriber::set_default(subscriber);
    client.bucket("values").put("lovelace", "x").await.unwrap();
    drop(guard);
    let text = log.text();
    let line = text
        .lines()
        .find(|line| line.contains("starling::operation"));
    let line = line.unwrap_or_else(|| panic!("no span in {text}"));
    for field in [
        "name=\"write\"",
        "bucket=\"values\"",
        "token=",
        "attempts=1",
        "outcome=ok",
    ] {
        assert!(line.contains(field), "{field} is missing in {line}");
    }
    assert!(!text.contains("lovelace"), "{text}");
}

/// Waits until this many requests have arrived at the node, which does not answer `silent`.
async fn wait_for_requests<T>(
    fake: &FakeCluster,
    count: usize,
    silent: &mut (impl Future<Output = T> + Unpin),
) {
    while fake.nodes[0].requests().len() < count {
        tokio::select! {
            biased;
            _ = &mut *silent => panic!("the node does not answer"),
            () = tokio::task::yield_now() => {}
        }
    }
}

#[tokio::test]
async fn a_cancelled_operation_is_not_sent_again() {
    let fake = FakeCluster::start(1, |_, request| match request {
        Request::Read(_) => read(State::Value(Vec::new()), b""),
        _ => Action::Silence,
    });
    let values = fake.client().await.bucket("values");
    // This future is never polled, so nothing is sent.
    drop(values.put("never", "x").into_future());
    let mut put = values.put("ada", "x").into_future();
    wait_for_requests(&fake, 1, &mut put).await;
    drop(put);
    assert!(values.get("ada").await.unwrap().siblings().is_empty());
    let writes = fake.writes();
    assert_eq!(writes.len(), 1);
    assert_eq!(writes[0].1.partition.as_slice(), b"ada");
}
