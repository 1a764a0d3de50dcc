//! Layouts and member records with regions.

use ring::{
    ClusterId, Layout, NodeId, NodeRole, NodeState, PartitionId, QBits, Region, ReplicaCount, Ring,
    RoleStamp, Roles, Zone,
};

const N: ReplicaCount = ReplicaCount::DEFAULT;

fn region(name: &str) -> Region {
    Region::new(name).expect("a valid name")
}

fn roles(name: &str, nodes: impl IntoIterator<Item = u64>, state: NodeState) -> Roles {
    let role = |id| {
        let zone = Zone::new(format!("rack-{}", id % 3)).expect("a valid name");
        let counter = if state == NodeState::Normal { 1 } else { 2 };
        let role = NodeRole {
            stamp: RoleStamp {
                counter,
                author: NodeId(1),
            },
            state,
            weight: 100,
            zone: zone.in_region(region(name)),
        };
        (NodeId(id), role)
    };
    nodes.into_iter().map(role).collect()
}

fn first(roles: Roles) -> Layout {
    Layout::first(roles, QBits::DEMO, N).expect("enough nodes")
}

fn sent(layout: &Layout) -> Layout {
    let bytes = rmp_serde::to_vec(layout).expect("a layout encodes");
    rmp_serde::from_slice(&bytes).expect("a layout decodes")
}

fn owners_in(layout: &Layout, name: &str, partition: PartitionId) -> Vec<NodeId> {
    let mut lists = layout.owners_by_region(N, partition);
    let list = lists.find(|(it, _)| it.as_str() == name);
    list.map_or_else(Vec::new, |(_, list)| list.iter().collect())
}

/// Returns all layouts on the way to these roles. Each survives its encoding, also for clients.
fn steps(from: &Layout, wanted: &Roles) -> Vec<Layout> {
    let mut all: Vec<Layout> = Vec::new();
    while all.last().is_none_or(Layout::is_step) {
        let next = all
            .last()
            .unwrap_or(from)
            .step(wanted, &[N], 8)
            .expect("a step");
        assert_eq!(sent(&next), next);
        for home in ["default", "east", "west"] {
            let plain = sent(
                &next
                    .for_clients_in(&region(home))
                    .expect("tables for clients"),
            );
            let is_plain = |(_, role): (_, &NodeRole)| role.zone.region().is_default();
            assert!(!plain.is_step() && plain.roles().iter().all(is_plain));
        }
        all.push(next);
    }
    all
}

#[test]
fn each_region_is_claimed_as_if_it_were_alone() {
    let mut both = roles("east", 1..=5, NodeState::Normal);
    both.join(&roles("west", 11..=12, NodeState::Normal));
    let (layout, alone) = (
        first(both),
        first(roles("default", 1..=5, NodeState::Normal)),
    );
    let for_west = layout.for_clients_in(&region("west")).unwrap();
    for partition in QBits::DEMO.partitions() {
        let (east, west) = (
            owners_in(&layout, "east", partition),
            owners_in(&layout, "west", partition),
        );
        assert_eq!(east, owners_in(&alone, "default", partition));
        assert_eq!(west, owners_in(&for_west, "default", partition));
        assert_eq!(
            layout.owners(N, partition).unwrap().as_slice(),
            [east, west].concat()
        );
    }
    assert_eq!(
        (layout.width(N), layout.width_in(&region("west"), N)),
        (3, Some(2))
    );
    assert_eq!(sent(&layout), layout);
}

#[test]
fn a_region_gets_one_owner_and_then_the_others_and_serves_when_it_has_all() {
    let before = first(roles("default", 1..=3, NodeState::Normal));
    let all = steps(&before, &roles("west", 11..=14, NodeState::Normal));
    assert!(all.len() > 3, "{} steps", all.len());
    let mut earlier = vec![0; QBits::DEMO.partitions().count()];
    for layout in &all {
        let partitions = || QBits::DEMO.partitions();
        let counts: Vec<usize> = partitions()
            .map(|it| owners_in(layout, "west", it).len())
            .collect();
        for change in earlier.into_iter().zip(counts.clone()) {
            assert!([(0, 0), (0, 1), (1, 1), (1, 3), (3, 3)].contains(&change));
        }
        earlier = counts.clone();
        let serving = if counts.iter().any(|count| *count < 3) {
            "default"
        } else {
            "west"
        };
        assert_eq!(layout.serving_region(&region("west")).as_str(), serving);
        assert!(
            partitions()
                .all(|it| owners_in(layout, "default", it) == owners_in(&before, "default", it))
        );
    }
}

#[test]
fn a_region_leaves_in_one_step_once_another_has_all_partitions() {
    let before = first(roles("east", 1..=3, NodeState::Normal));
    let mut wanted = roles("west", 11..=13, NodeState::Normal);
    wanted.join(&roles("east", 1..=3, NodeState::Draining));
    let all = steps(&before, &wanted);
    let (last, earlier) = all.split_last().unwrap();
    assert!(earlier.iter().all(|it| it.regions().count() == 2));
    assert!(last.regions().eq([&region("west")]));
    let west = region("west");
    assert_eq!(earlier.last().unwrap().serving_region(&west), &west);
}

#[test]
fn stand_ins_are_of_the_region_that_asks() {
    let mut both = roles("east", 1..=5, NodeState::Normal);
    both.join(&roles("west", 11..=15, NodeState::Normal));
    let ring = Ring::new(ClusterId(1), first(both));
    for partition in QBits::DEMO.partitions() {
        let (token, _) = partition.range(QBits::DEMO);
        let nodes = ring.stand_ins_in(Some(&region("west")), N, token, 8);
        assert!(
            nodes.len() == 2 && nodes.iter().all(|node| node.0 > 10),
            "{nodes:?}"
        );
    }
}

#[test]
fn a_sixth_region_gets_nothing() {
    let mut five = Roles::new();
    for (name, id) in ["b", "c", "d", "e", "f"].into_iter().zip(1..) {
        five.join(&roles(name, [id], NodeState::Normal));
    }
    let before = first(five);
    let after = before.next(&roles("a", [9], NodeState::Normal)).unwrap();
    assert!(sent(&after).regions().eq(before.regions()));
}
