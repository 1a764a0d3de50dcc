//! Finds out whether a peer still runs, for a client whose packets the peer's port has refused.
//!
//! The check of a port needs a new socket, which a firewall may reject although it lets the
//! connections between nodes pass. So a refusal counts only if the peer's connection is silent too.

use std::future::pending;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use protocol::server::NodeRequest;
use ring::Address;
use transport::{Connection, Connector, is_port_closed};
use wire::KnockResult;

/// Knocks at a peer to which this node has no connection.
pub(super) async fn at_addresses(connector: &Connector, addresses: &[Address]) -> KnockResult {
    match timeout(PATIENCE, connector.are_ports_closed(addresses)).await {
        Ok(true) => KnockResult::Refused,
        Ok(false) | Err(_) => KnockResult::Unanswered,
    }
}

/// Pings a peer, and checks its port meanwhile.
pub(super) async fn over(connection: &Connection) -> KnockResult {
    // Nodes of every release answer this request from memory.
    let Ok(ping) = NodeRequest::Introduce.encode() else {
        return KnockResult::Unanswered;
    };
    let packets = connection.packets_received();
    let mut is_refused = false;
    let check_port = async {
        is_refused = is_port_closed(connection.peer_address()).await;
        pending().await
    };
    let answer = tokio::select! {
        biased;
        answer = connection.call(ping, PATIENCE.max(connection.min_rtt() * 4)) => answer,
        never = check_port => never,
    };
    if answer.is_ok() {
        return KnockResult::Answered;
    }
    // If this process was stopped, its timers fire before it has read what has arrived.
    sleep(Duration::from_millis(1)).await;
    // Other packets may be the last ones of a killed process, so they decide nothing.
    if is_refused && connection.packets_received() == packets {
        KnockResult::Refused
    } else {
        KnockResult::Unanswered
    }
}

/// How long a peer on a short link has to answer. After a kill, writes that need one coordinator
/// wait this long, besides the 30 ms until their client asks.
const PATIENCE: Duration = Duration::from_millis(50);
