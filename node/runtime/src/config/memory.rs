//! Fits the storage settings between their minimums and the memory that the process may use.

use super::{Size, StorageSection};
use protocol::disk_space::RoomGauge;

impl StorageSection {
    /// Returns the settings for a process that may use `memory` bytes. An automatic cache takes an
    /// eighth, because nodes may share a machine. The default write buffer shrinks, so that a node
    /// fits into a small container.
    #[must_use]
    pub fn within(&self, memory: Option<u64>) -> Self {
        let part = |part: u64| {
            let mebibytes = (memory.unwrap_or(ASSUMED_MEMORY) >> 20) / part;
            Size::mebibytes(u32::try_from(mebibytes).unwrap_or(u32::MAX))
        };
        let mut fitted = self.clone();
        if self.cache == Size::AUTO {
            fitted.cache = part(8);
        }
        if self.write_buffer == Self::default().write_buffer {
            fitted.write_buffer = self.write_buffer.min(part(64));
        }
        fitted
    }

    /// Returns a warning for each size that is below its minimum. The node uses the minimum.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let reserve = u32::try_from(RoomGauge::LEAST >> 20).unwrap_or(u32::MAX);
        let sizes = [
            ("cache", self.cache, Size::mebibytes(1)),
            ("write_buffer", self.write_buffer, Size::mebibytes(1)),
            ("reserve", self.reserve, Size::mebibytes(reserve)),
        ];
        let too_small = sizes.into_iter().filter(|(_, size, least)| size < least);
        let warning = |(key, size, least)| {
            format!("storage.{key} = \"{size}\" is below its minimum; the node uses {least}")
        };
        too_small.map(warning).collect()
    }
}

const ASSUMED_MEMORY: u64 = 1 << 30;

#[cfg(test)]
mod tests {
    use super::{Size, StorageSection};

    #[test]
    fn a_size_below_its_minimum_gets_a_warning() {
        let mut storage = StorageSection::default();
        assert!(storage.warnings().is_empty());
        storage.reserve = Size::mebibytes(1);
        assert_eq!(
            storage.warnings(),
            ["storage.reserve = \"1MiB\" is below its minimum; the node uses 16MiB"]
        );
    }

    #[test]
    fn the_cache_follows_the_memory_unless_it_is_set() {
        let default = StorageSection::default();
        assert_eq!(default.within(None).cache, Size::mebibytes(128));
        let large = default.within(Some(512 << 30));
        assert_eq!(large.cache, Size::mebibytes(64 << 10));
        assert_eq!(large.write_buffer, default.write_buffer);
        let small = default.within(Some(256 << 20));
        assert_eq!(small.cache, Size::mebibytes(32));
        assert_eq!(small.write_buffer, Size::mebibytes(4));
        let chosen = StorageSection {
            cache: Size::mebibytes(128),
            ..default
        };
        for memory in [256 << 20, 512 << 30] {
            assert_eq!(chosen.within(Some(memory)).cache, chosen.cache);
        }
    }
}
