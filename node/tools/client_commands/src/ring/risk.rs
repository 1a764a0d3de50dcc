//! What `ring plan` says about risks: what the failure of a zone would cost, and which keys wait.

use std::collections::{BTreeMap, BTreeSet};

use common::health::{Assessment, BucketGroup};
use common::quorum::majority;
use ring::change::Loss;
use ring::{Layout, NodeId, RingState, Zone};
use views::ring_view::RingView;

/// Says what a layout loses if one zone fails, in addition to the nodes that are already down. For
/// each n that does not survive that, it names the worst zone.
pub(super) fn describe(
    layout: &Layout,
    buckets: &[BucketGroup],
    is_up: impl Fn(NodeId) -> bool,
    when: &str,
) -> String {
    let zone_of = |node| layout.roles().role(node).map(|role| &role.zone);
    let zones: BTreeSet<_> = layout.owning_nodes().filter_map(zone_of).collect();
    let risks = by_n(layout, buckets).into_iter().filter_map(|group| {
        let losses = zones.iter().map(|&zone| {
            let is_lost = |node| zone_of(node) == Some(zone) || !is_up(node);
            (Loss::without(layout, group.n, is_lost), zone)
        });
        let (loss, zone) =
            losses.max_by_key(|(loss, _)| (loss.without_owner, loss.below_majority))?;
        describe_loss(&group, loss, zone)
    });
    let risks: Vec<String> = risks.collect();
    if risks.is_empty() {
        format!("if one more zone fails {when}, every partition keeps a majority of its owners")
    } else {
        format!("if one more zone fails {when}, {}", risks.join("; "))
    }
}

/// Says which strong keys wait on the way from one layout to another. They need a majority of their
/// new owners too, and those vote only when they have their data.
pub(super) fn of_strong_keys(from: &Layout, to: &Layout, buckets: &[BucketGroup]) -> Vec<String> {
    let warning = |group: &BucketGroup| {
        let spare_votes = to.q_bits().partitions().filter_map(|partition| {
            let old = from.owners(group.n, partition)?;
            let new = to.owners(group.n, partition)?;
            let kept = new.iter().filter(|&node| old.contains(node)).count();
            (kept < new.len()).then(|| kept.checked_sub(majority(new.len())))
        });
        match spare_votes.min()? {
            None => Some(format!(
                "warning: strong keys and leases of {group} can fail until their data is copied, \
                 because half of their owners or more are new"
            )),
            Some(0) => Some(format!(
                "note: while their data is copied, strong keys of {group} need all owners that stay"
            )),
            Some(_) => None,
        }
    };
    let strong = buckets.iter().filter(|group| group.is_strong);
    strong.filter_map(warning).collect()
}

/// Says for which buckets `status` will be degraded when the ring has reached a layout.
pub(super) fn of_missing_nodes(view: &RingView<'_>, to: &Layout) -> Vec<String> {
    let health = Assessment::of(&RingState::new(to.clone()), view.buckets, view.members);
    let lacking = health.buckets.iter().filter(|buckets| buckets.lacks_nodes);
    let warnings = lacking.map(|buckets| {
        let copies = match buckets.copies {
            1 => "one copy".to_owned(),
            copies => format!("{copies} copies"),
        };
        format!(
            "warning: with only {copies} of each key of {}, `starling status` stays degraded until \
             a node joins for each missing copy",
            buckets.group
        )
    });
    warnings.collect()
}

/// Merges the groups that have the same n, and so the same owners. Without buckets, returns a group
/// with the default n.
fn by_n(layout: &Layout, buckets: &[BucketGroup]) -> Vec<BucketGroup> {
    if buckets.is_empty() {
        return vec![BucketGroup::empty(layout.n())];
    }
    let mut merged = BTreeMap::new();
    for BucketGroup { n, names, .. } in buckets {
        let group = merged.entry(*n).or_insert_with(|| BucketGroup::empty(*n));
        group.names.extend_from_slice(names);
    }
    merged.into_values().collect()
}

fn describe_loss(group: &BucketGroup, loss: Loss, zone: &Zone) -> Option<String> {
    let lose = |partitions| match partitions {
        1 => format!("1 partition of {group} loses"),
        _ => format!("{partitions} partitions of {group} lose"),
    };
    let their = if loss.below_majority == 1 {
        "its"
    } else {
        "their"
    };
    let what = match (loss.without_owner, loss.below_majority) {
        (0, 0) => return None,
        (all, 0) => format!("{} all owners", lose(all)),
        (0, most) => format!("{} {their} majority", lose(most)),
        (all, most) => format!("{} all owners and {most} {their} majority", lose(all)),
    };
    Some(format!("{what} (zone {})", zone.full_name()))
}

#[cfg(test)]
mod tests {
    use super::{BucketGroup, Layout, NodeId, Zone, describe};
    use ring::{NodeRole, QBits, ReplicaCount};

    /// Describes the risk of two nodes in the zones `z1` and `z2`, for buckets with these n.
    fn risk(buckets: &[(&str, u8)], is_up: fn(NodeId) -> bool) -> String {
        let roles = [1, 2].map(|id| {
            let zone = Zone::new(format!("z{id}")).unwrap();
            (NodeId(id), NodeRole::first(NodeId(1), 100, zone))
        });
        let roles = roles.into_iter().collect();
        let layout = Layout::first(roles, QBits::DEFAULT, ReplicaCount::DEFAULT).unwrap();
        let group = |&(name, n): &(&str, u8)| BucketGroup {
            names: vec![name.to_owned()],
            ..BucketGroup::empty(ReplicaCount::new(n).unwrap())
        };
        let groups: Vec<_> = buckets.iter().map(group).collect();
        describe(&layout, &groups, is_up, "now")
    }

    #[test]
    fn the_failure_is_stated_once_and_each_n_once() {
        assert_eq!(
            risk(&[("cache", 1), ("carts", 2), ("sloppy", 2)], |_| true),
            "if one more zone fails now, 128 partitions of bucket cache (n = 1) lose all owners \
             (zone z2); 256 partitions of buckets carts and sloppy (n = 2) lose their majority \
             (zone z2)"
        );
    }

    #[test]
    fn nodes_that_are_down_count_as_lost() {
        assert_eq!(
            risk(&[], |node| node == NodeId(1)),
            "if one more zone fails now, 256 partitions of a new bucket (n = 3) lose all owners \
             (zone z1)"
        );
    }
}
