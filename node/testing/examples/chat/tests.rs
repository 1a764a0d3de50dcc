//! The chat on a real cluster.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::timeout;

use super::chat::{Chat, Listed, MESSAGES, Message};
use starling::{Client, Documents, LivePage, Observation, Observer};
use starling_testing::TestCluster;

/// The names of a client's requests for data.
#[derive(Clone, Default)]
struct Requests(Arc<Mutex<Vec<&'static str>>>);

impl Observer for Requests {
    fn operation_ended(&self, operation: &Observation<'_>) {
        if !operation.bucket.is_empty() {
            self.0.lock().unwrap().push(operation.name);
        }
    }
}

impl Requests {
    fn take(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

async fn open(cluster: &TestCluster) -> (Chat, Requests) {
    let requests = Requests::default();
    let builder = Client::builder_of_url(&cluster.url()).unwrap();
    let builder = builder.timeout(PATIENCE).observer(requests.clone());
    let chat = Chat::open(&builder.connect().await.unwrap()).await.unwrap();
    requests.take();
    (chat, requests)
}

fn texts(messages: &[Listed]) -> Vec<String> {
    let texts = messages
        .iter()
        .map(|(_, message)| &message.as_ref().unwrap().text);
    texts.cloned().collect()
}

fn numbers(numbers: impl DoubleEndedIterator<Item = usize>) -> Vec<String> {
    numbers.rev().map(|number| number.to_string()).collect()
}

async fn until_shown(screen: &mut LivePage<Message>, expected: &[String]) {
    while texts(&screen.documents().unwrap()) != expected {
        timeout(PATIENCE, screen.changes()).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn each_screen_is_right_and_takes_its_requests_through_a_kill() {
    assert_eq!(Documents::<Message>::check(), []);
    let mut cluster = TestCluster::start(3).await.unwrap();
    let (chat, requests) = open(&cluster).await;
    let mut ids = Vec::new();
    for number in 0..30 {
        if number == 15 {
            cluster.kill(0);
        }
        let author = if number % 10 == 0 { "eve" } else { "ada" };
        ids.push(
            chat.post(GENERAL, author, &number.to_string())
                .await
                .unwrap(),
        );
        assert_eq!(requests.take(), ["write"]);
    }

    let (newest, older) = chat.history(GENERAL, "").await.unwrap();
    assert_eq!(texts(&newest), numbers(10..30));
    assert_eq!(requests.take(), ["scan"]);
    chat.reply(GENERAL, &ids[3], "joe", "30").await.unwrap();
    assert_eq!(requests.take(), ["read", "write"]);
    let (oldest, older) = chat.history(GENERAL, &older.unwrap()).await.unwrap();
    assert_eq!((texts(&oldest), older), (numbers(0..10), None));
    assert_eq!(oldest[6].1.as_ref().unwrap().replies, 1);
    assert_eq!(requests.take(), ["scan"]);

    assert_eq!(chat.unread(GENERAL, "eve").await.unwrap(), 31);
    assert_eq!(requests.take(), ["read", "scan"]);
    for read in [25, 7] {
        chat.mark_read(GENERAL, "eve", &ids[read]).await.unwrap();
        assert_eq!(requests.take(), ["write"]);
    }
    assert_eq!(chat.unread(GENERAL, "eve").await.unwrap(), 5);
    requests.take();

    // The hits are read one by one if their shared request meets a dead or slow node.
    let search_until_shared = async {
        while requests.take() != ["find", "read_many"] {
            let found = chat.search(GENERAL, "eve").await.unwrap();
            assert_eq!(texts(&found), ["20", "10", "0"]);
        }
    };
    timeout(PATIENCE, search_until_shared).await.unwrap();

    // Observers do not see polls.
    let mut screen = chat.screen(GENERAL).await.unwrap();
    assert_eq!(texts(&screen.documents().unwrap()), numbers(11..31));
    assert_eq!(requests.take(), ["scan"]);
}

#[tokio::test]
async fn a_screen_follows_its_channel_through_kills_until_its_tenant_is_deleted() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let (chat, _) = open(&cluster).await;
    let (viewer, _) = open(&cluster).await;
    let mut screen = viewer.screen(GENERAL).await.unwrap();
    let mut ids = Vec::new();
    // One of the three nodes serves the screen's polls.
    for node in 0..3 {
        if node > 0 {
            cluster.restart(node - 1).await.unwrap();
        }
        cluster.kill(node);
        for _ in 0..8 {
            let text = ids.len().to_string();
            ids.push(chat.post(GENERAL, "ada", &text).await.unwrap());
        }
        let shown = ids.len().saturating_sub(20)..ids.len();
        until_shown(&mut screen, &numbers(shown)).await;
    }
    let messages = cluster
        .client()
        .await
        .unwrap()
        .documents::<Message>(MESSAGES);
    let deletion = messages.delete((GENERAL, &ids[23]));
    deletion.timeout(PATIENCE).await.unwrap();
    until_shown(&mut screen, &numbers(3..23)).await;

    for channel in ["acme/random", "acme-labs/general"] {
        let id = chat.post(channel, "eve", "0").await.unwrap();
        chat.mark_read(channel, "eve", &id).await.unwrap();
    }
    assert_eq!(chat.delete_tenant("acme").await.unwrap(), 23 + 2);
    until_shown(&mut screen, &[]).await;
    for (channel, left) in [(GENERAL, 0), ("acme/random", 0), ("acme-labs/general", 1)] {
        assert_eq!(chat.history(channel, "").await.unwrap().0.len(), left);
    }
    assert!(chat.search(GENERAL, "ada").await.unwrap().is_empty());
}

const GENERAL: &str = "acme/general";
/// Long enough for a busy machine. A passing test never waits this long.
const PATIENCE: Duration = Duration::from_secs(60);
