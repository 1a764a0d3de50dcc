//! Simulates clients with unlimited work at one node, in virtual time.

use std::collections::VecDeque;
use std::time::Duration;

use super::{CallWindow, MAX, SLOW_MIN, VERY_SLOW_MIN};

/// A node that answers `per_ms` calls a millisecond, in the order of their arrival, and refuses
/// calls while [`MAX_QUEUED`] wait.
struct SimulatedNode {
    per_ms: usize,
    now: usize,
    /// The client of each waiting call, and when the call arrived.
    queue: VecDeque<(usize, usize)>,
}

/// A client that always has more calls than it may send.
struct SimulatedClient {
    window: CallWindow,
    in_flight: usize,
    answered: usize,
    refused: usize,
    /// When the permits of refused calls are free again.
    blocked: VecDeque<usize>,
}

impl SimulatedNode {
    fn new(per_ms: usize) -> Self {
        Self {
            per_ms,
            now: 0,
            queue: VecDeque::new(),
        }
    }

    fn serve(&mut self, clients: &mut [SimulatedClient], milliseconds: usize) {
        for _ in 0..milliseconds {
            self.now += 1;
            for offset in 0..clients.len() {
                // Another client is the first in each millisecond.
                let client = (offset + self.now) % clients.len();
                self.handle_calls(client, &mut clients[client]);
            }
            for _ in 0..self.per_ms {
                if let Some((client, since)) = self.queue.pop_front() {
                    clients[client].handle_answer(self.now - since);
                }
            }
        }
    }

    fn handle_calls(&mut self, index: usize, client: &mut SimulatedClient) {
        while client
            .blocked
            .front()
            .is_some_and(|&until| until <= self.now)
        {
            client.blocked.pop_front();
            client.in_flight -= 1;
        }
        while client.in_flight < client.window.size() {
            client.in_flight += 1;
            if self.queue.len() < MAX_QUEUED {
                self.queue.push_back((index, self.now));
            } else {
                client.refused += 1;
                client.window.handle_refusal();
                client.blocked.push_back(self.now + 100);
            }
        }
    }
}

impl SimulatedClient {
    fn new() -> Self {
        Self {
            window: CallWindow::new(),
            in_flight: 0,
            answered: 0,
            refused: 0,
            blocked: VecDeque::new(),
        }
    }

    fn handle_answer(&mut self, milliseconds: usize) {
        let took = Duration::from_millis(milliseconds as u64);
        let is_full = self.in_flight >= self.window.size();
        self.window.handle_answer(Some(took), is_full);
        self.in_flight -= 1;
        self.answered += 1;
    }
}

#[test]
fn one_client_keeps_a_node_busy_without_refusals() {
    for per_ms in [1, 5, 20] {
        let mut node = SimulatedNode::new(per_ms);
        let mut clients = [SimulatedClient::new()];
        node.serve(&mut clients, 5_000);
        let [client] = clients;
        assert_eq!((client.refused, client.answered), (0, 5_000 * per_ms));
        let waits = node.queue.len() / per_ms;
        assert!(waits <= 25 || node.queue.len() < SLOW_MIN, "{waits} ms");
    }
}

#[test]
fn a_client_that_starts_later_gets_its_share() {
    let mut node = SimulatedNode::new(20);
    let mut clients = vec![SimulatedClient::new()];
    node.serve(&mut clients, 3_000);
    clients.push(SimulatedClient::new());
    node.serve(&mut clients, 3_000);
    clients.iter_mut().for_each(|client| client.answered = 0);
    node.serve(&mut clients, 10_000);
    let [first, second] = [clients[0].answered, clients[1].answered];
    assert!(first < 4 * second, "{first} {second}");
    assert_eq!(first + second, 200_000);
}

#[test]
fn many_clients_share_a_node_and_few_calls_are_refused() {
    let mut node = SimulatedNode::new(20);
    let mut clients = Vec::new();
    clients.resize_with(60, SimulatedClient::new);
    node.serve(&mut clients, 10_000);
    let sum = |of: fn(&SimulatedClient) -> usize| clients.iter().map(of).sum::<usize>();
    let answered = sum(|client| client.answered);
    let refused = sum(|client| client.refused);
    assert_eq!(answered, 200_000, "the node is always busy");
    assert!(refused * 20 < answered, "{refused}");
    let least = clients.iter().map(|client| client.answered).min();
    assert!(least > Some(answered / 60 / 5), "{least:?}");
}

#[test]
fn a_long_round_trip_does_not_limit_the_window() {
    let mut window = CallWindow::new();
    (0..100 * MAX).for_each(|_| window.handle_answer(Some(Duration::ZERO), true));
    assert_eq!(window.size(), MAX);
}

#[test]
fn a_very_slow_node_gets_few_calls_until_it_recovers() {
    let mut window = CallWindow::new();
    (0..1_000).for_each(|_| window.handle_answer(Some(Duration::from_secs(1)), true));
    assert_eq!(window.size(), VERY_SLOW_MIN);
    (0..1_000).for_each(|_| window.handle_answer(Some(Duration::ZERO), true));
    assert!(window.size() > SLOW_MIN, "{}", window.size());
}

#[test]
fn a_window_that_is_not_full_does_not_grow() {
    let mut window = CallWindow::new();
    (0..10_000).for_each(|_| window.handle_answer(Some(Duration::ZERO), false));
    assert_eq!(window.size(), SLOW_MIN);
}

#[test]
fn refusals_of_calls_that_were_sent_together_count_once() {
    let mut window = CallWindow::new();
    (0..SLOW_MIN).for_each(|_| window.handle_refusal());
    assert_eq!(window.size(), SLOW_MIN / 2);
    (0..1_000).for_each(|_| window.handle_refusal());
    assert_eq!(
        window.size(),
        1,
        "one call finds out when the node has capacity again"
    );
}

/// The most calls that wait at the node.
const MAX_QUEUED: usize = 1_024;
