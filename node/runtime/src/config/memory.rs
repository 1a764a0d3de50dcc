//! Fits the settings to the machine: its memory, its cores and its disk.

use std::path::Path;

use super::{LimitsSection, Size, StorageSection};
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
        if self.write_buffer == Size::AUTO {
            fitted.write_buffer = Size::mebibytes(8).min(part(64));
        }
        fitted
    }

    /// Returns the settings without any that is automatic, for a node with this data directory.
    #[must_use]
    pub fn for_machine(&self, data_dir: &Path) -> Self {
        let free = data_dir
            .ancestors()
            .find_map(|path| store::free_bytes(path).ok());
        // This respects the quota of a container.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        self.scaled(cores as u64, store::memory_limit(), free.unwrap_or(0))
    }

    fn scaled(&self, cores: u64, memory: Option<u64>, free: u64) -> Self {
        let size = |mebibytes: u64| Size::mebibytes(u32::try_from(mebibytes).unwrap_or(u32::MAX));
        let mut fitted = self.within(memory);
        if self.reserve == Size::AUTO {
            // The reserve decides how many compactions run at a time, and how large their files
            // are.
            fitted.reserve = size(((free >> 20) / 50).clamp(256, 256 * (cores.clamp(2, 33) - 1)));
        }
        if self.write_buffer == Size::AUTO {
            // The logs take two such buffers or 64 MiB, and have to fit into a quarter of the
            // reserve. A burst of writes fills eight buffers, which is a sixteenth of the memory.
            let fitting =
                (memory.unwrap_or(ASSUMED_MEMORY) / 128).min(fitted.reserve.bytes() as u64 / 8);
            if fitted.reserve >= Size::mebibytes(256) {
                fitted.write_buffer = fitted.write_buffer.max(size((fitting >> 20).min(128)));
            }
        }
        fitted
    }

    /// Returns the memory for the reads that clients have in flight at the node.
    pub(crate) fn bytes_for_reads(&self) -> usize {
        let cache = self.within(store::memory_limit()).cache;
        (cache.bytes() / 4).clamp(32 << 20, 256 << 20)
    }

    /// Returns a warning for each size that is below its minimum. The node uses the minimum.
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

impl LimitsSection {
    /// Returns how many clients may be connected: by default one for each 512 KiB of memory.
    pub fn client_connections(&self) -> u32 {
        let fitting = store::memory_limit().unwrap_or(ASSUMED_MEMORY) >> 19;
        match self.connections {
            0 => u32::try_from(fitting)
                .unwrap_or(u32::MAX)
                .clamp(1_024, 100_000),
            chosen => chosen,
        }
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
        assert_eq!(large.write_buffer, Size::mebibytes(8));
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

    #[test]
    fn the_reserve_and_the_buffers_follow_the_machine_unless_they_are_set() {
        let sizes = |storage: &StorageSection, cores, free_gib: u64| {
            let fitted = storage.scaled(cores, Some(128 << 30), free_gib << 30);
            [fitted.reserve, fitted.write_buffer].map(|size| size.bytes() >> 20)
        };
        let default = StorageSection::default();
        assert_eq!(sizes(&default, 2, 1_000), [256, 32]);
        assert_eq!(sizes(&default, 32, 1_000), [7_936, 128]);
        assert_eq!(sizes(&default, 32, 1), [256, 32]);
        let small = default.scaled(32, Some(1 << 30), 1_000 << 30);
        assert_eq!(small.write_buffer, Size::mebibytes(8));
        let chosen = StorageSection {
            reserve: Size::mebibytes(256),
            write_buffer: Size::mebibytes(8),
            ..default
        };
        assert_eq!(sizes(&chosen, 32, 1_000), [256, 8]);
    }
}
