//! The cheapest way to find an owner for a copy that no node below its quota may take.
//!
//! The search finds an augmenting path in this flow network:
//!
//! ```text
//! partition p -> (p, zone z) -> node -> its quota
//!            at most zone_max  at most one
//! ```
//!
//! Edges can be used backwards where something was assigned.

use std::collections::{BTreeMap, BTreeSet};

use crate::claim::assignment::Assignment;

/// A vertex of the flow network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Vertex {
    Partition(usize),
    /// The copies of a partition in one zone.
    Zone(usize, usize),
    Node(usize),
}

/// The cost of reaching a vertex.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    /// The number of copies that start to move on the way.
    moves: usize,
    /// Whether the copy that now needs an owner has not moved yet. If it is moving already, its
    /// next step costs nothing.
    settled: bool,
}

/// Returns the path on which the fewest copies start to move, found with Dijkstra's algorithm. A
/// copy counts when it reaches a node that did not own it before, unless it was moving already.
///
/// Each vertex is visited at most once, whatever the cost, because it can take only one more copy.
pub(super) fn cheapest_path(assignment: &Assignment<'_>, partition: usize) -> Option<Vec<Vertex>> {
    let start = Vertex::Partition(partition);
    let cost = Cost {
        moves: 0,
        settled: true,
    };
    let mut search = Search {
        assignment,
        reached: BTreeMap::from([(start, (cost, start))]),
        queue: BTreeSet::from([(cost, start)]),
        visited: BTreeSet::new(),
        costlier: BTreeMap::new(),
    };
    while let Some((cost, vertex)) = search.queue.pop_first() {
        if !search.visited.insert(vertex) {
            continue;
        }
        if let Vertex::Node(node) = vertex
            && assignment.missing(node) > 0
        {
            return Some(path_to(&search.reached, vertex));
        }
        search.visit(vertex, cost);
    }
    None
}

/// The vertices that have been reached so far.
struct Search<'a> {
    assignment: &'a Assignment<'a>,
    /// The least known cost of each vertex, and the one before it.
    reached: BTreeMap<Vertex, (Cost, Vertex)>,
    queue: BTreeSet<(Cost, Vertex)>,
    visited: BTreeSet<Vertex>,
    /// For a zone and a number of moves: the nodes that no path with so few moves has reached.
    /// Nearly every partition leads to all nodes of a zone, so going through them each time would
    /// take most of the time.
    costlier: BTreeMap<(usize, usize), Vec<usize>>,
}

impl Search<'_> {
    /// Goes on from a vertex to its neighbours.
    fn visit(&mut self, vertex: Vertex, cost: Cost) {
        let assignment = self.assignment;
        match vertex {
            Vertex::Partition(partition) => {
                for zone in 0..assignment.candidates.zones.len() {
                    if assignment.zone_has_room(partition, zone) {
                        self.reach(Vertex::Zone(partition, zone), cost, vertex);
                    }
                }
            }
            Vertex::Zone(partition, zone) => {
                for node in assignment.previous(partition) {
                    let is_here = assignment.candidates.nodes[node].zone == zone;
                    if is_here && !assignment.owner_lists[partition].contains(&node) {
                        self.reach_node(node, cost.moves, vertex);
                    }
                }
                let moves = cost.moves + usize::from(cost.settled);
                self.reach_zone(partition, zone, moves);
                if assignment.copies_in(partition, zone) > 0 {
                    self.reach(Vertex::Partition(partition), cost, vertex);
                }
            }
            Vertex::Node(node) => {
                let zone = assignment.candidates.nodes[node].zone;
                for partition in &assignment.owned[node] {
                    let settled = assignment.had(*partition, node);
                    let cost = Cost { settled, ..cost };
                    self.reach(Vertex::Zone(*partition, zone), cost, vertex);
                }
            }
        }
    }

    /// Reaches all nodes of a zone that do not own the partition.
    fn reach_zone(&mut self, partition: usize, zone: usize, moves: usize) {
        let all = &self.assignment.candidates.zones[zone];
        let costlier = self.costlier.entry((zone, moves));
        let nodes = std::mem::take(costlier.or_insert_with(|| all.clone()));
        let owners = &self.assignment.owner_lists[partition];
        let (left_out, nodes) = nodes.into_iter().partition(|node| owners.contains(node));
        self.costlier.insert((zone, moves), left_out);
        for node in nodes {
            self.reach_node(node, moves, Vertex::Zone(partition, zone));
        }
    }

    fn reach_node(&mut self, node: usize, moves: usize, before: Vertex) {
        let settled = true;
        self.reach(Vertex::Node(node), Cost { moves, settled }, before);
    }

    fn reach(&mut self, vertex: Vertex, cost: Cost, before: Vertex) {
        let known = self.reached.get(&vertex);
        let is_better = known.is_none_or(|(best, _)| cost < *best);
        if is_better && !self.visited.contains(&vertex) {
            self.reached.insert(vertex, (cost, before));
            self.queue.insert((cost, vertex));
        }
    }
}

fn path_to(reached: &BTreeMap<Vertex, (Cost, Vertex)>, end: Vertex) -> Vec<Vertex> {
    let mut path = vec![end];
    let mut at = end;
    while let Some((_, before)) = reached.get(&at).filter(|(_, before)| *before != at) {
        path.push(*before);
        at = *before;
    }
    path.reverse();
    path
}
