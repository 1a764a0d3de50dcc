//! The links of one owner or of all become long, and every owner gets writes of strong keys at the
//! same moments. A proposer then answers later than its followers expect. Once it has died, the
//! others claim a term at once, and hear of each other's claims too late.

use super::features::Feature;
use super::leases;
use super::ledger::Crash;
use super::probes::Wish;
use super::queue::MS;
use super::simulation::Simulation;
use crate::invariants::{Observation, Violation};
use protocol::quorum::majority;

impl Simulation {
    pub(crate) fn serve_over_long_links(&mut self) -> Result<(), Violation> {
        // Regions have long links already, and their proposers more time.
        let is_near = self.plan.regions == 1 && self.has_bucket(leases::BUCKET);
        // Owners that fetch one event in each round trip would never catch up.
        let is_usual =
            !self.plan.has(Feature::TinyLimits) && !self.plan.has(Feature::SmallMessages);
        let Some((vnode, mut owners)) = self.probed_owners().filter(|_| is_near && is_usual) else {
            return Ok(());
        };
        self.random.shuffle(&mut owners);
        // Within a region, a majority must answer before a follower loses its patience of 200 ms.
        let (distant, longest) = match self.random.bool() {
            true => (&owners[..], 90 * MS),
            false => (&owners[..1], 160 * MS),
        };
        // A relayed write takes three round trips, and its call must not time out.
        let longest = longest.min(self.plan.call_timeout / 8);
        let length = self.random.u64(longest / 2..=longest);
        for &node in distant {
            self.nodes[node].length_of_links = length;
        }
        let minority = &owners[..owners.len() - majority(owners.len())];
        for dying in [&[], minority] {
            for &node in dying {
                self.nodes[node].is_held_down = true;
                self.crash(node, Crash::Process);
            }
            let mut probes = self.probes_of(leases::BUCKET, vnode.n, &[Wish::Strong]);
            probes.retain(|probe| probe.vnode == vnode && owners.contains(&probe.node));
            for probe in &self.run_probes_under_load(probes)? {
                self.coverage
                    .count("a strong key was written over long links");
                let is_promised = true;
                self.ledger
                    .check(&Observation::Probed { probe, is_promised });
            }
        }
        Ok(())
    }
}
