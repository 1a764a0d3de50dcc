//! How close the estimates are, and how few samples they need.

use std::time::Duration;

use super::{MAX_SAMPLES, SampledRequest, Sampler, Samples};
use common::time::Time;
use wire::{Key, OperationId, Request, Role, StrongAction, StrongRequest};

fn read(key: &str) -> Request {
    Request::Strong(StrongRequest {
        bucket: "b".to_owned(),
        key: Key::new(key, ""),
        action: StrongAction::Get,
        operation: OperationId {
            client: (0, 0),
            sequence: 1,
        },
        age_ms: 0,
        timeout_ms: 0,
    })
}

struct Node {
    now: Time,
    sampler: Sampler,
    samples: Samples,
    taken: u64,
}

impl Node {
    fn new() -> Self {
        let sampler = Sampler::new(fastrand::Rng::with_seed(7));
        Self {
            now: Time::default(),
            sampler,
            samples: Samples::default(),
            taken: 0,
        }
    }

    /// Every tenth request is that of `crawler` for the key `hot`. The other keys differ.
    fn serve(&mut self, per_second: u32, seconds: u32) {
        for number in 0..per_second * seconds {
            self.now = self.now.after(Duration::from_secs(1) / per_second);
            if let Some(weight) = self.sampler.take(self.now) {
                let (client, key) = match number % 10 {
                    0 => ("crawler", "hot".to_owned()),
                    _ => ("web", number.to_string()),
                };
                let client = Role::Client(client.to_owned());
                self.samples.add(
                    self.now,
                    SampledRequest::of(&read(&key), &client, 1, weight).unwrap(),
                );
                self.taken += 1;
            }
        }
    }
}

#[test]
fn few_samples_find_the_hot_key_and_its_client() {
    let mut node = Node::new();
    node.serve(50_000, 12);
    assert!(node.taken < 3_000, "{}", node.taken);
    let report = node.samples.report(node.now);
    assert_eq!(report.window_ms, 10_000);
    assert!(
        (450_000..550_000).contains(&report.total.reads),
        "{:?}",
        report.total
    );
    let hot = &report.keys[0];
    assert_eq!(
        (&hot.key, hot.client.as_str()),
        (&Some(Key::new("hot", "")), "crawler")
    );
    assert!((40_000..60_000).contains(&hot.usage.reads), "{hot:?}");
    assert_eq!(
        (report.clients[0].0.as_str(), report.keys.len()),
        ("web", 100)
    );
}

#[test]
fn a_light_load_is_exact_after_a_heavy_one_and_no_load_is_empty() {
    let mut node = Node::new();
    node.serve(50_000, 1);
    node.serve(10, 12);
    assert_eq!(
        node.samples
            .report(node.now.after(Duration::from_millis(1)))
            .total
            .reads,
        100
    );
    assert_eq!(
        node.samples
            .report(node.now.after(Duration::from_secs(11)))
            .keys,
        []
    );
}

#[test]
fn beyond_its_limit_a_report_covers_a_shorter_time() {
    let mut samples = Samples::default();
    let request = SampledRequest::of(
        &read(&"k".repeat(5_000)),
        &Role::Client("web".to_owned()),
        1,
        1,
    )
    .unwrap();
    assert_eq!(request.key, None);
    let at = |ms| Time::default().after(Duration::from_millis(ms));
    (1..=20_000).for_each(|ms| samples.add(at(ms), request.clone()));
    let report = samples.report(at(20_000));
    assert_eq!(
        (report.window_ms, report.total.reads),
        (MAX_SAMPLES as u64, MAX_SAMPLES as u64)
    );
}
