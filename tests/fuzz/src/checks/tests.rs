//! Runs each check on its seeds, so that a target works whenever it is needed.

use super::{
    client_messages, cluster_state, disks, gossip, http, peer_messages, resp, rows, tokens,
};

fn check_all(seeds: &[Vec<u8>], check: fn(&[u8])) {
    assert!(!seeds.is_empty());
    seeds.iter().for_each(|seed| check(seed));
}

#[test]
fn the_seeds_of_gossip_pass() {
    check_all(&gossip::seeds(), gossip::check);
}

#[test]
fn the_seeds_of_peer_messages_pass() {
    check_all(&peer_messages::seeds(), peer_messages::check);
}

#[test]
fn the_seeds_of_rows_pass() {
    check_all(&rows::seeds(), rows::check);
}

#[test]
fn the_seeds_of_tokens_pass() {
    check_all(&tokens::seeds(), tokens::check);
}

#[test]
fn the_seeds_of_client_messages_pass() {
    check_all(&client_messages::seeds(), client_messages::check);
}

#[test]
fn the_seeds_of_cluster_state_pass() {
    check_all(&cluster_state::seeds(), cluster_state::check);
}

#[test]
fn the_seeds_of_disks_pass() {
    check_all(&disks::seeds(), disks::check);
}

#[test]
fn the_seeds_of_http_pass() {
    check_all(&http::seeds(), http::check);
}

#[test]
fn the_seeds_of_resp_pass() {
    check_all(&resp::seeds(), resp::check);
}
