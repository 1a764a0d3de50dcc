//! Failure detection with regions.

use crate::gossip::world::{World, id, seconds};
use ring::mutants::{self, Mutant};
use ring::{Member, MemberState, Region};

/// Creates a world with the first `west` nodes in one region, and the others in a second one.
fn world_with_regions(west: usize, nodes: usize, seed: u64) -> World {
    let mut world = World::new(nodes, seed);
    for node in 0..west {
        world.with(node, |now, gossip| {
            let own = gossip.own().clone();
            let zone = own
                .zone
                .in_region(Region::new("west").expect("a valid name"));
            gossip
                .announce(now, Member { zone, ..own })
                .expect("a valid record");
        });
    }
    world.run(seconds(20));
    world
}

fn cut(world: &mut World, west: usize) {
    for (a, b) in (0..west).flat_map(|a| (west..world.nodes.len()).map(move |b| (a, b))) {
        world.cuts.extend([(a, b), (b, a)]);
    }
}

#[test]
fn a_cut_between_regions_makes_no_node_suspect() {
    let suspicions = |west, nodes| {
        let mut world = world_with_regions(west, nodes, 5);
        for _ in 0..4 {
            cut(&mut world, west);
            world.run(seconds(30));
            world.cuts.clear();
            world.run(seconds(10));
        }
        world.suspected() + world.down_verdicts().len()
    };
    assert_eq!((suspicions(3, 6), suspicions(12, 40)), (0, 0));
    mutants::activate(Some(Mutant::DistantObserversDecide));
    let with_bug = suspicions(3, 6);
    mutants::activate(None);
    assert!(with_bug > 0);
}

#[test]
fn a_region_that_is_cut_off_notices_a_crash_of_its_own_and_reports_it_later() {
    for (west, nodes) in [(3, 6), (12, 40)] {
        let mut world = world_with_regions(west, nodes, 7);
        cut(&mut world, west);
        world.crash(0);
        let is_known = |world: &World| {
            let mut neighbours = world.running().filter(|(node, _)| *node < west);
            neighbours.all(|(_, gossip)| gossip.state(id(0)) == Some(MemberState::Down))
        };
        assert!(world.run_until(seconds(15), is_known).is_some());
        world.run(seconds(60));
        world.cuts.clear();
        world.run(seconds(30));
        assert!(world.all_see(0, MemberState::Down));
        assert!(world.down_verdicts().iter().all(|it| it.2 == id(0)));
    }
}

#[test]
fn a_region_of_two_nodes_is_observed_by_the_others() {
    let mut world = world_with_regions(2, 7, 9);
    world.crash(0);
    world.crash(1);
    world.run(seconds(15));
    assert!(world.all_see(0, MemberState::Down) && world.all_see(1, MemberState::Down));
}
