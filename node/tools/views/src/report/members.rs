//! How the state of a member is shown.

use ring::{MemberState, Region, Zone};
use starling::wire::{MemberStatus, MemberView};

/// Returns the name of a state, in tables and in JSON.
pub fn state_name(state: MemberState) -> &'static str {
    match state {
        MemberState::Alive => "up",
        MemberState::Suspect => "suspect",
        MemberState::Down => "down",
        MemberState::Removed => "removed",
    }
}

/// Formats the phi of a member for a table. A node has no phi for itself.
pub fn phi(view: &MemberView, is_itself: bool) -> String {
    match view.phi_hundredths {
        Some(phi) if !is_itself => phi_text(phi),
        Some(_) | None => "-".to_owned(),
    }
}

/// Formats a phi with one decimal. Above 99 the exact number has no meaning.
pub fn phi_text(hundredths: u32) -> String {
    if hundredths > 9_900 {
        return ">99".to_owned();
    }
    format!("{:.1}", f64::from(hundredths) / 100.0)
}

/// Returns the name of a member's region.
pub(crate) fn region_of(member: &MemberStatus) -> String {
    Region::new(&*member.region).unwrap_or_default().to_string()
}

/// Returns a member's zone, after its region unless that is the default one.
pub fn full_zone(member: &MemberStatus) -> String {
    let region = Region::new(&*member.region).unwrap_or_default();
    let zone = Zone::new(&*member.zone);
    zone.map_or_else(
        |_| member.zone.clone(),
        |zone| zone.in_region(region).full_name(),
    )
}

#[cfg(test)]
mod tests {
    use super::phi_text;

    #[test]
    fn a_phi_is_short_enough_for_a_table() {
        for (hundredths, text) in [(0, "0.0"), (812, "8.1"), (9_900, "99.0"), (30_000, ">99")] {
            assert_eq!(phi_text(hundredths), text);
        }
    }
}
