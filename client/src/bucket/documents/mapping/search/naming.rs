//! Finds out whether a field has aliases, without a value.
//!
//! A derived struct reads each name as a variant of a hidden enum, and the names of one field as
//! the same variant. So the probe offers the struct one name at a time, and notes the variant.

use serde_bytes::ByteBuf;

use super::field_type::DocumentType;

impl DocumentType {
    /// Returns whether the field at a path, or a struct around it, has an alias.
    pub(super) fn has_alias(self, path: &[ByteBuf]) -> bool {
        path.iter().enumerate().any(|(depth, name)| {
            let read = |name: &[u8]| {
                let path = [&path[..depth], &[name.to_vec().into()]].concat();
                let probe = (self.probe)(&path, path.len(), None);
                (
                    probe.names,
                    probe.name_variant.filter(|_| !probe.is_unknown),
                )
            };
            let own @ (names, _) = read(name);
            let mut others = names.iter().filter(|other| other.as_bytes() != &name[..]);
            others.any(|other| read(other.as_bytes()) == own)
        })
    }
}
