//! Finds out whether a type has a field, and whether that field has aliases, without a value.
//!
//! A derived struct reads each name as a variant of a hidden enum, and the names of one field as
//! the same variant. So the probe offers the struct one name at a time, and notes the variant.

use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::probe::Probe;

/// How a type names the field at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Naming {
    /// A struct on the path has no such field.
    Unknown,
    Single,
    /// The field, or a struct around it, has an alias.
    Several,
}

pub(crate) fn naming<T: DeserializeOwned>(path: &[ByteBuf]) -> Naming {
    if Probe::run::<T>(path, path.len(), None).is_unknown {
        return Naming::Unknown;
    }
    let has_alias = |(depth, name): (usize, &ByteBuf)| {
        let read = |name: &[u8]| {
            let path = [&path[..depth], &[name.to_vec().into()]].concat();
            let probe = Probe::run::<T>(&path, path.len(), None);
            (probe.names, probe.name_variant)
        };
        let own @ (names, _) = read(name);
        let mut others = names.iter().filter(|other| other.as_bytes() != &name[..]);
        others.any(|other| read(other.as_bytes()) == own)
    };
    match path.iter().enumerate().any(has_alias) {
        true => Naming::Several,
        false => Naming::Single,
    }
}
