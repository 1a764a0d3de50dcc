//! Membership: the records that nodes publish about themselves.
//!
//! Each node writes one [`Member`] record about itself and forwards the newest records of all
//! others. Records are joined one by one, so their order and repetitions do not matter: all
//! [`MemberMap`]s that have received the same records are equal.
//!
//! A member record gives no permissions: only the layout says who owns data.

mod address;
mod map;
mod member;
#[cfg(test)]
mod tests;

pub use crate::membership::address::{
    Address, DEFAULT_PORT, InvalidAddress, InvalidMemberName, MemberName, with_default_port,
};
pub use crate::membership::map::{MAX_MEMBERS, MemberMap, MemberMapError};
pub use crate::membership::member::{Incarnation, InvalidMember, Load, Member, MemberState};
