//! A fixed run of gets or puts on three simulated nodes, whose instructions `make instructions`
//! counts. The argument is `get`, `put`, or `none` for the same run without operations.

use std::time::Duration;

use bytes::Bytes;

use protocol::coordinator::{ClientOperation, OperationResult, ReadOperation};
use protocol::messages::Selection;
use protocol::replica::ReplicaConfig;
use protocol::vnode::Action;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};

fn main() {
    let mut cluster = StepCluster::new(3, 3, ReplicaConfig::default());
    cluster.advance(3);
    let [first, _, _] = cluster.nodes();
    (1..=KEYS).for_each(|number| put(&mut cluster, first, number));
    let operation = match std::env::args().nth(1).as_deref() {
        Some("get") => get,
        Some("put") => put,
        Some("none") => |_: &mut StepCluster, _, _| {},
        other => panic!("{other:?} is neither get, put nor none"),
    };
    for number in KEYS + 1..=KEYS + OPERATIONS {
        operation(&mut cluster, first, number);
        // Comparing clocks and trimming the event log are part of what a put costs.
        if number % 1_000 == 0 {
            cluster.advance(1);
        }
    }
}

fn put(cluster: &mut StepCluster, at: NodeId, number: u64) {
    let mut put = command(number, Action::Put(Bytes::from_static(&[7; 100])));
    put.targets[0].prefix = cluster.prefix(&(number % KEYS).to_string());
    put.targets[0].siblings = wire::Siblings::Latest;
    put.finished = Some(wire::Finished {
        start: 1,
        end: number,
    });
    cluster
        .coordinate(at, put, 2, 0, false)
        .expect("all nodes are up");
}

fn get(cluster: &mut StepCluster, at: NodeId, number: u64) {
    let deadline = cluster.now().time.after(Duration::from_secs(1));
    let selection = Selection::Key(cluster.prefix(&(number % KEYS).to_string()));
    let read = ReadOperation::new(cluster.vnode(), selection, 2, deadline);
    let result = cluster.operate(at, ClientOperation::Read(read));
    assert!(matches!(result, OperationResult::Read(Ok(_))), "{result:?}");
}

const KEYS: u64 = 500;
/// `deploy/check_instructions.sh` divides by it.
const OPERATIONS: u64 = 10_000;
