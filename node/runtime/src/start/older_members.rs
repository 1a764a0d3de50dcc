//! Keeps a node from raising the format of its data while members still use a retired one.
//!
//! The raised node could neither work with them nor go back to its previous version. That is what a
//! rolling upgrade from a release before 0.7.0 would do, or from 0.7.0 before its `upgrade finish`.
//!
//! A node of this version never blocks another: its ports open only after it has raised its format.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread;

use tokio::runtime::Builder;
use tokio::task::JoinSet;

use super::error::StartError;
use super::init::{ANSWER_WITHIN, ask};
use crate::cluster_file;
use crate::config::Config;
use crate::net::NodeRequest;
use protocol::cluster::{ClusterReply, ClusterRequest, ClusterState, Gate, Hello, Offer};
use protocol::control::StoredState;
use ring::{Address, NodeId};
use store::{DataDirectory, DirectoryError, Identity};
use transport::{Alpn, Connector, EndpointConfig, Expect};

/// If the node's stored format is retired, asks its members for theirs. Writes nothing.
///
/// # Errors
/// When a member answers with a retired format. One that does not answer is no error.
pub(super) fn check(
    config: &Config,
    owner: Identity,
    here: Hello,
    endpoint: &EndpointConfig,
) -> Result<(), StartError> {
    let directory = &config.node.data_dir;
    // An unusable file is reported when the directory is open.
    let stored = cluster_file::read(directory, here.cluster).ok().flatten();
    let Some(StoredState { state, .. }) = stored.filter(StoredState::has_retired_format) else {
        return Ok(());
    };
    // The members would take a question beside the running node for a duplicate of that node.
    if DataDirectory::examine(directory, owner).map_err(StartError::Directory)? {
        let (directory, pid) = (directory.clone(), None);
        return Err(StartError::Directory(DirectoryError::InUse {
            directory,
            pid,
        }));
    }
    tracing::info!(
        format = state.gate.format,
        "the data has an earlier format; asking whether other members still use one"
    );
    let connector = Arc::new(Connector::new(endpoint).map_err(StartError::Transport)?);
    let search = || {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(StartError::system)?;
        let older = runtime.block_on(find(connector, &state, &config.node.seeds, here));
        // A name may still be resolving.
        runtime.shutdown_background();
        older.map_or(Ok(()), Err)
    };
    // The caller may be inside a runtime, where no other can block.
    thread::scope(|scope| scope.spawn(search).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Returns the refusal for the first member that answers with a retired format. The seeds are asked
/// too, because members may have moved since this node last ran.
async fn find(
    connector: Arc<Connector>,
    ours: &ClusterState,
    seeds: &[Address],
    here: Hello,
) -> Option<StartError> {
    let is_removed = |node| ours.ring.iter().any(|ring| ring.roles().is_removed(node));
    let is_other = |node| node != here.node && !is_removed(node);
    let others = ours.members.iter().filter(|member| is_other(member.id));
    let addresses = others.flat_map(|member| &member.addresses).chain(seeds);
    let mut questions = JoinSet::new();
    for address in BTreeSet::from_iter(addresses.map(Address::to_string)) {
        let question = state_at(Arc::clone(&connector), address, here);
        questions.spawn(tokio::time::timeout(ANSWER_WITHIN, question));
    }
    while let Some(answer) = questions.join_next().await {
        if let Ok(Ok(Some((node, theirs)))) = answer
            && is_other(node)
            && theirs.secret == ours.secret
            && theirs.gate.format < Gate::OLDEST
        {
            let member = theirs.members.member(node);
            return Some(StartError::OlderMember {
                name: member.map_or_else(|| node.to_string(), |member| member.name.to_string()),
                format: theirs.gate.format,
            });
        }
    }
    None
}

/// Returns the node at an address and its state, if it answers with one.
async fn state_at(
    connector: Arc<Connector>,
    address: String,
    here: Hello,
) -> Option<(NodeId, ClusterState)> {
    let expect = Expect {
        cluster: here.cluster,
        node: None,
    };
    let connection = connector.connect(&address, Alpn::Peer, Some(expect));
    let connection = connection.await.ok()?;
    // A node closes a connection that does not begin with a hello.
    let hello = NodeRequest::Cluster(ClusterRequest::Hello(here));
    ask(&connection, &hello.encode().ok()?).await.ok()?;
    // No state has the digest 0, so a node of any release answers with its own.
    let question = NodeRequest::Cluster(ClusterRequest::Exchange {
        instance: here.instance,
        offer: Offer::Digest(0),
    });
    let Ok(ClusterReply::State(bytes)) = ask(&connection, &question.encode().ok()?).await else {
        return None;
    };
    let state = ClusterState::decode_first(&mut &bytes[..]).ok()?;
    Some((connection.peer()?.node()?, state))
}
