//! Fits the storage settings between their minimums and the memory that the process may use.

use super::{Size, StorageSection};
use protocol::disk_space::RoomGauge;

impl StorageSection {
    /// Returns the settings for a process that may use `memory` bytes. Sizes left at their defaults
    /// shrink with it, so that a node with the default settings fits into a small container.
    #[must_use]
    pub fn within(&self, memory: Option<u64>) -> Self {
        let default = Self::default();
        let fitted = |size: Size, default: Size, part: u64| match memory {
            Some(memory) if size == default => {
                let mebibytes = u32::try_from((memory >> 20) / part).unwrap_or(u32::MAX);
                size.min(Size::mebibytes(mebibytes))
            }
            _ => size,
        };
        Self {
            cache: fitted(self.cache, default.cache, 4),
            write_buffer: fitted(self.write_buffer, default.write_buffer, 64),
            ..self.clone()
        }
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
    fn unchanged_sizes_shrink_with_the_memory() {
        let default = StorageSection::default();
        assert_eq!(default.within(None), default);
        assert_eq!(default.within(Some(1 << 30)), default);
        let small = default.within(Some(256 << 20));
        assert_eq!(small.cache, Size::mebibytes(64));
        assert_eq!(small.write_buffer, Size::mebibytes(4));
        let chosen = StorageSection {
            cache: Size::mebibytes(200),
            ..default
        };
        assert_eq!(chosen.within(Some(256 << 20)).cache, chosen.cache);
    }
}
