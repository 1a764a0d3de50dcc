//! When a replica that has lost data counts again. Each trace ends badly under some simpler rule.
//!
//! A trace begins with the owners in each region. `write` names the owners that acknowledge the
//! only write. `hear` connects the first owner with the following ones for 20 seconds, and `meet`
//! connects all named owners. Every other link is down.

use protocol::vnode::{Vnode, mark_all_restored};
use ring::{ClusterId, NodeId, QBits, Region, ReplicaCount, Zone};
use simulator::rings::of_zones;
use simulator::step_cluster::StepCluster;
use store::Engine;

const TRACES: &[&str] = &[
    // A rebuilt region waits for its link.
    "3 3; write a1 a2 b1 b2; wipe b1 b2 b3; meet b1 b2 b3; waits b1 b2 b3; needs b1 a1 a2 a3",
    // One intact owner may have missed the write, and so may one in each region.
    "3 1; write a1 a2 b1; wipe b1; hear b1 a3; waits b1",
    "3 3; write a1 a2 b1 b2; wipe a1 a2; hear a1 a2 a3 b3; waits a1",
    // An owner must have counted when it sent its clock.
    "3 1; write a1 a2 b1; wipe a1 a2; hear a1 a2; hear a2 a3; hear a1 a3; hear a2 b1; waits a1",
    "2 2; write a1 a2 b1 b2; wipe a1 a2; rewind b1; hear a1 a2 b1; waits a1",
    // A neighbour may have the last copy of a local write.
    "3 1; write a1 a2; wipe a1; hear a1 a3 b1; waits a1; needs a1 a2",
    "5; write a1 a2 a3; wipe a1 a2; meet a1 a2 a4 a5; waits a1 a2",
    // The mark survives, and an old copy or a damaged log sets it too.
    "3; write a1 a2; wipe a1; restart a1; hear a1 a3; waits a1",
    "3; write a1 a2; wipe a1; power a1; hear a1 a3; waits a1",
    "3; write a1 a2; rewind a1; hear a1 a3; waits a1",
    // After a power failure, a replica first hears the owners that it can reach.
    "3; write a1 a2; power a1; waits a1; hear a1 a2; counts a1",
    // No outage is longer than it must be.
    "3; write a1 a2; wipe a2 a3; meet a1 a2 a3; counts a2 a3; loss",
    "3 3; write a2 a3 b1 b2; wipe a2 a3; meet a1 a2 a3 b1 b2; counts a2 a3; no_loss",
    "3; write a1 a2; wipe a1; hear a1 a2 a3; counts a1; no_loss",
    // A possible loss is reported until an operator acknowledges it.
    "3; write a1 a2; wipe a2 a3; meet a1 a2 a3; restart a1 a2 a3; loss; power a1 a2 a3; loss",
    "3; write a1 a2; wipe a2 a3; meet a1 a2 a3; acknowledge a2 a3; no_loss; meet a1 a2 a3; \
     restart a2 a3; no_loss",
];

#[test]
fn a_lost_replica_counts_only_when_it_cannot_lack_an_acknowledged_write() {
    for trace in TRACES {
        let (shape, steps) = trace.split_once("; ").unwrap();
        let mut world = World::new(shape);
        for step in steps.split("; ") {
            assert!(world.step(step), "`{step}` fails in `{trace}`");
        }
        world.cluster.heal();
        world.cluster.advance(20);
        let recovered = format!("counts {}", world.names.join(" "));
        assert!(world.step(&recovered), "no recovery after `{trace}`");
    }
}

struct World {
    cluster: StepCluster,
    names: Vec<String>,
}

impl World {
    fn new(shape: &str) -> Self {
        let sizes = Vec::from_iter(shape.split(' ').map(|size| size.parse::<u8>().unwrap()));
        let regions = ["a", "b"].into_iter().zip(&sizes);
        let names = Vec::from_iter(
            regions.flat_map(|(region, &size)| (1..=size).map(move |at| format!("{region}{at}"))),
        );
        let zones = names
            .iter()
            .map(|name| Zone::default().in_region(Region::new(&name[..1]).unwrap()));
        let n = ReplicaCount::new(sizes[0]).unwrap();
        let ring = of_zones(ClusterId(1), zones, QBits::new(0).unwrap(), n);
        let cluster = StepCluster::on_ring(names.len() as u64, ring, vec![n]);
        let mut world = Self { cluster, names };
        world.cluster.advance(5);
        // These nodes had started like new disks.
        for node in world.all() {
            world.cluster.acknowledge_loss(node);
        }
        world.cluster.advance(5);
        world
    }

    fn all(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.names.len() as u64).map(NodeId)
    }

    fn connect(&mut self, is_up: impl Fn(NodeId, NodeId) -> bool) {
        self.cluster.heal();
        for a in self.all() {
            for b in self.all().filter(|&b| a < b && !is_up(a, b)) {
                self.cluster.cut_link(a, b);
            }
        }
    }

    /// Returns false if an expectation fails.
    fn step(&mut self, step: &str) -> bool {
        let mut words = step.split(' ');
        let verb = words.next().unwrap();
        let id = |name| {
            self.all()
                .zip(&self.names)
                .find(|(_, own)| *own == name)
                .unwrap()
                .0
        };
        let nodes = Vec::from_iter(words.map(id));
        match verb {
            "write" | "meet" | "hear" => {
                self.connect(|a, b| {
                    nodes.contains(&a)
                        && nodes.contains(&b)
                        && (verb != "hear" || [a, b].contains(&nodes[0]))
                });
                if verb == "write" {
                    self.cluster.put(nodes[0], "k").unwrap();
                }
                self.cluster.advance(20);
                self.connect(|_, _| false);
                true
            }
            "needs" => self
                .cluster
                .manager(nodes[0])
                .needed_owners()
                .iter()
                .eq(&nodes[1..]),
            "loss" | "no_loss" => {
                self.all()
                    .any(|node| self.cluster.manager(node).possible_losses() > 0)
                    == (verb == "loss")
            }
            _ => nodes.into_iter().all(|node| self.step_at(verb, node)),
        }
    }

    fn step_at(&mut self, verb: &str, node: NodeId) -> bool {
        let cluster = &mut self.cluster;
        match verb {
            "wipe" => cluster.replace_disk(node),
            "restart" => cluster.restart(node),
            "acknowledge" => cluster.acknowledge_loss(node),
            "power" => cluster.lose_power(node),
            "rewind" => {
                let engine = cluster.engine(node);
                engine.write(&mark_all_restored(engine).unwrap()).unwrap();
                engine.barrier(wire::Durability::Synced).unwrap();
                cluster.restart(node);
            }
            "waits" => return cluster.manager(node).vnodes().all(Vnode::is_catching_up),
            "counts" => {
                return cluster
                    .read(node, "k")
                    .is_ok_and(|read| !read.catching_up && read.rows.len() == 1);
            }
            _ => panic!("unknown step {verb}"),
        }
        true
    }
}
