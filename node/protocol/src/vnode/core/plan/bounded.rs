//! Changes of bounded counters: additions and spends.

use crate::base::command::{Rejected, Target};
use crate::base::storage::versions_of;
use crate::vnode::core::plan::{Body, Checked, Planner};

impl Planner<'_> {
    /// Plans an addition, or a spend if `amount` is negative. Changes to the same counter within a
    /// command are summed.
    pub(super) fn change_bounded(&mut self, target: &Target, amount: i64) -> Checked<()> {
        let rights = self.vnode.rights(self.stage);
        if let Some(waits_for) = rights.awaited() {
            return Ok(Err(Rejected::NotWhole { waits_for }));
        }
        let key = rights.row(&target.prefix);
        let planned = self.place_of(&key).map(|place| &self.plans[place].body);
        let before = match planned {
            Some(Body::Rights(_, before)) => *before,
            Some(Body::None | Body::Bytes(_) | Body::Reset(_) | Body::Added(..)) | None => 0,
        };
        let Some(amount) = before.checked_add(amount) else {
            return Ok(Err(Rejected::CounterOverflow));
        };
        match rights.changed(&target.prefix, amount)? {
            Ok(rights) => {
                let current = self.stage.row(&key)?;
                let over = versions_of(&current);
                self.push(key, current, Body::Rights(rights.encode(), amount), over);
                Ok(Ok(()))
            }
            Err(mut rejected) => {
                // A spend that counts twice must not make the counter look sold out.
                if let Rejected::Insufficient { value, .. } = &mut rejected {
                    let duplicates = self.vnode.duplicate_rights(&target.prefix, self.stage)?;
                    let twice = duplicates.iter().map(|&(_, amount)| i128::from(amount));
                    let exact = i128::from(*value) - twice.sum::<i128>();
                    *value = u64::try_from(exact.max(0)).unwrap_or(u64::MAX);
                }
                Ok(Err(rejected))
            }
        }
    }
}
