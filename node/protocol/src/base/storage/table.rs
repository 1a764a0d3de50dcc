//! The tables of a store. Each is a column family in RocksDB.
//!
//! Separate column families let each table have suitable compaction, while a batch is still atomic
//! across tables. The list is part of the disk format: a name is never reused for another purpose,
//! and adding a table raises the format number.

use std::fmt;

/// A table: an ordered set of keys with their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Table {
    /// The rows of all keys: large, read at random, scanned by vnode.
    Data,
    /// The event log: appended in the order of dots, read soon after, trimmed from the front.
    Dotlog,
    /// Records of operations, by which a retried operation counts once.
    Records,
    /// Writes that this node keeps for unreachable owners.
    Hints,
    /// Checkpoints of clocks and markers: small and few.
    Meta,
}

impl Table {
    /// Every table, in the order of [`Table::index`].
    pub const ALL: [Self; Self::COUNT] = [
        Self::Data,
        Self::Dotlog,
        Self::Records,
        Self::Hints,
        Self::Meta,
    ];

    pub const COUNT: usize = 5;

    /// The name of the column family; part of the disk format.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::Dotlog => "dotlog",
            Self::Records => "records",
            Self::Hints => "hints",
            Self::Meta => "meta",
        }
    }

    /// The index of this table in an array with one entry per table.
    pub const fn index(self) -> usize {
        match self {
            Self::Data => 0,
            Self::Dotlog => 1,
            Self::Records => 2,
            Self::Hints => 3,
            Self::Meta => 4,
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::Table;

    #[test]
    fn every_table_stands_at_its_index() {
        for (index, table) in Table::ALL.into_iter().enumerate() {
            assert_eq!(table.index(), index);
        }
    }

    #[test]
    fn names_of_tables_are_part_of_the_format() {
        let names = Table::ALL.map(Table::name);
        assert_eq!(names, ["data", "dotlog", "records", "hints", "meta"]);
    }
}
