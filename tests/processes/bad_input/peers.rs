//! Nodes with a valid certificate that do not follow the protocol between nodes.

use std::time::Duration;

use anyhow::{bail, ensure};
use bytes::Bytes;

use crate::bad_input::{Bystander, cluster};
use protocol::cluster::{ClusterReply, ClusterRequest, Hello};
use protocol::messages::{Cursor, PeerReply, PeerRequest, Refusal, Sync};
use ring::{PartitionId, ReplicaCount, VnodeId};
use runtime::net::{NodeReply, NodeRequest};
use starling::transport::{Alpn, Role};
use starling_tests::raw::Raw;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_does_not_begin_with_a_hello_is_disconnected() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    let (_, files) = cluster.certificates().node("stranger")?;
    for first in [
        NodeRequest::Report.encode()?,
        Bytes::from_static(b"\x07garbage"),
    ] {
        let peer = Raw::connect(&cluster, Some(&files), Alpn::Peer).await?;
        let error = peer.send(first).await.unwrap_err();
        ensure!(error.to_string().contains("hello"), "{error}");
    }
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_after_a_hello_gets_an_error_and_the_peer_may_continue() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let (issued, files) = cluster.certificates().node("stranger")?;
    let Role::Node(node) = issued.principal.role else {
        bail!("it is the certificate of a node");
    };
    let peer = Raw::connect(&cluster, Some(&files), Alpn::Peer).await?;
    let ask = async |bytes: Bytes| anyhow::Ok(NodeReply::decode(&peer.send(bytes).await?)?);

    let hello = ClusterRequest::Hello(Hello {
        cluster: issued.principal.cluster,
        node,
        instance: 1,
    });
    let reply = ask(NodeRequest::Cluster(hello).encode()?).await?;
    ensure!(
        matches!(reply, NodeReply::Cluster(ClusterReply::Welcome { .. })),
        "{reply:?}"
    );

    let reply = ask(Bytes::from_static(b"\x01\x01\x93garbage")).await?;
    ensure!(
        matches!(reply, NodeReply::Cluster(ClusterReply::Refused(_))),
        "{reply:?}"
    );

    let sync = NodeRequest::Replica {
        left: Duration::from_secs(10),
        request: PeerRequest::SyncRun(
            Sync {
                vnode: VnodeId {
                    n: ReplicaCount::DEFAULT,
                    partition: PartitionId(77),
                },
                incarnation: 1,
                from: Cursor::Rows,
                have: Default::default(),
            },
            0,
        ),
    };
    let not_owner = PeerReply::Refused(Refusal::NotOwner);
    ensure!(matches!(ask(sync.encode()?).await?, NodeReply::Replica(reply) if reply == not_owner));
    cluster.finish()
}
