//! Predicts the store reads that an input will cause, so that the driver can prefetch.

use crate::base::command::{Action, Target};
use crate::base::keys::{KeyPrefix, data_range, successor};
use crate::base::messages::{Cursor, PeerRequest, StrongCall, Sync};
use crate::base::storage::{Overwrites, ReadAhead, Source, Table};
use crate::node::batch::Input;
use crdt::kinds::Leaf;
use ring::QBits;

impl Input {
    /// Calls `visit` with the key of each row that the input changes, and a predicate for the
    /// versions overwritten there. Skips rows that cannot be known without reading the store.
    pub fn visit_written_rows(&self, mut visit: impl FnMut(&[u8], &Overwrites<'_>)) {
        if let Self::Write { command, .. } = self {
            command.visit_rows(
                |_, _| true,
                |target, row| {
                    let is_put = row.leaf() == Leaf::Value;
                    let overwrites = |dot| is_put && target.put_overwrites(dot, command.age_ms > 0);
                    visit(row.as_bytes(), &overwrites);
                },
            );
        } else if let Self::Request { request, .. } = self
            && let Some(replicate) = request.as_replicate()
        {
            for change in &replicate.changes {
                visit(change.event.row.as_bytes(), &|dot| change.overwrites(dot));
            }
        } else if let Self::Strong { command, .. } = self {
            visit(command.row().as_bytes(), &|_| false);
        } else if let Self::Request {
            request: PeerRequest::Strong(_, call),
            ..
        } = self
        {
            match &**call {
                StrongCall::Forward { command, .. } => visit(command.row().as_bytes(), &|_| false),
                StrongCall::Vote(vote) if vote.delta.is_some() => {
                    visit(vote.row.as_bytes(), &|_| false);
                }
                StrongCall::Vote(_) | StrongCall::Survey(_) => {}
            }
        }
    }

    /// Calls `visit` with the keys whose first rows a write scans, or in which the write changes so
    /// many rows that a scan is cheaper than their lookups.
    pub fn visit_scanned_keys(&self, mut visit: impl FnMut(&KeyPrefix)) {
        if let Self::Write { command, .. } = self {
            let is_scanned = |target: &&Target| {
                let actions = || target.edits.iter().map(|edit| &edit.action);
                target.expiry.is_some()
                    || target.has_condition()
                    || actions().any(Action::is_of_range)
                    || actions().map(Action::rows).sum::<usize>() >= ROWS_PER_SCAN
            };
            let targets = command.targets.iter().filter(is_scanned);
            targets.for_each(|target| visit(&target.prefix));
        } else if let Self::Request { request, .. } = self
            && let Some(replicate) = request.as_replicate()
        {
            let by_key = (replicate.changes).chunk_by(|a, b| a.event.row.has_key_of(&b.event.row));
            let scanned = by_key.filter_map(|changes| changes.get(ROWS_PER_SCAN - 1));
            scanned.for_each(|change| visit(&change.event.row.prefix()));
        }
    }

    /// Prefetches the scanned keys and the written rows. Errors are ignored, since the vnode
    /// manager repeats the reads.
    pub fn read_ahead(&self, source: &dyn Source) {
        // Scanning a small key also loads all of its rows.
        self.visit_scanned_keys(|key| drop(ReadAhead::of_key(key).run(source)));
        self.visit_written_rows(|row, _| drop(source.get(Table::Data, row)));
    }

    /// Returns the range that a find searches, or that another owner copies or compares.
    pub fn range_to_read(&self, bits: QBits) -> Option<ReadAhead> {
        if let Self::Find { search, .. } = self {
            return Some(search.range());
        }
        let Self::Request { request, .. } = self else {
            return None;
        };
        if let PeerRequest::SyncRun(sync, _) = request {
            rows_of_page(sync, bits)
        } else if let PeerRequest::Examine(examine) = request {
            Some(ReadAhead {
                table: Table::Data,
                keys: examine.bounds.first()?.to_vec()..examine.bounds.last()?.to_vec(),
                entries: usize::MAX,
                reverse: false,
            })
        } else {
            None
        }
    }
}

/// Returns the rows that the source of a full sync reads for a page.
pub(crate) fn rows_of_page(sync: &Sync, bits: QBits) -> Option<ReadAhead> {
    let (start, end) = data_range(sync.vnode, bits);
    let keys = match &sync.from {
        Cursor::Rows => start..end,
        Cursor::RowsAfter(after) => successor(after).max(start)..end,
        Cursor::Records | Cursor::RecordsAfter(_) => return None,
    };
    Some(ReadAhead {
        table: Table::Data,
        keys,
        entries: ROWS_OF_PAGE,
        reverse: false,
    })
}

/// An iterator of the store costs about as much as the lookups of this many rows.
const ROWS_PER_SCAN: usize = 4;
/// Rows that another owner copies at a time.
const ROWS_OF_PAGE: usize = 256;

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use bytes::Bytes;
    use serde_bytes::ByteBuf;

    use super::{Input, PeerRequest, QBits, ReadAhead, Sync, Table, data_range};
    use crate::base::keys::{KeyPrefix, RowKey};
    use crate::base::messages::{Cursor, Examine};
    use crate::base::storage::{KeyRange, Visit};
    use crate::base::storage::{Source, SourceError};
    use crate::vnode::core::{Action, Command};
    use common::time::Time;
    use crdt::kinds::Leaf;
    use crdt::{Clock, Context, OpId};
    use ring::{BucketId, NodeId, PartitionId, ReplicaCount, Token, VnodeId};
    use wire::Durability;

    const VNODE: VnodeId = VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(1),
    };

    fn row(token: u64) -> RowKey {
        KeyPrefix::new(3, Token(token), BucketId(1), b"k", b"").row(Leaf::Value, b"")
    }

    fn range_of(request: PeerRequest) -> Option<ReadAhead> {
        let input = Input::Request {
            from: NodeId(1),
            call: 1,
            request,
            until: Time::NEVER,
        };
        input.range_to_read(QBits::new(4).expect("a number of partitions"))
    }

    #[test]
    fn a_write_names_the_row_that_it_reads() {
        let operation = OpId {
            client: 1,
            sequence: 1,
        };
        let action = Action::Put(Bytes::from_static(b"value"));
        let prefix = row(7).prefix();
        let input = Input::Write {
            ticket: 1,
            vnode: VNODE,
            command: Command::single(prefix, action, Context::default(), operation),
            durability: Durability::Wal,
            stands_in: false,
            until: Time::NEVER,
        };
        let mut rows = Vec::new();
        input.visit_written_rows(|row, _| rows.push(row.to_vec()));
        assert_eq!(rows, [row(7).as_bytes()]);
    }

    #[test]
    fn a_page_is_read_from_its_first_row_on_and_a_comparison_as_a_whole() {
        let bits = QBits::new(4).expect("a number of partitions");
        let (start, end) = data_range(VNODE, bits);
        let sync = |from| Sync {
            vnode: VNODE,
            incarnation: 1,
            from,
            have: Clock::default(),
        };
        let page = |from| range_of(PeerRequest::SyncRun(sync(from), 0));
        let keys = page(Cursor::Rows).map(|read| read.keys);
        assert_eq!(keys, Some(start.clone()..end.clone()));
        let after = row(u64::MAX / 16 + 7);
        let keys = page(Cursor::RowsAfter(ByteBuf::from(after.as_bytes())));
        let keys = keys.map(|read| read.keys).expect("there may be more rows");
        assert!(&keys.start[..] > after.as_bytes() && keys.end == end);
        assert_eq!(page(Cursor::Records), None);
        let bounds = [&start, &keys.start, &end].map(|key| ByteBuf::from(key.clone()));
        let compared = range_of(PeerRequest::Examine(Examine {
            vnode: VNODE,
            bounds: bounds.to_vec(),
        }));
        assert_eq!(compared.map(|read| read.keys), Some(start..end));
    }

    /// An endless source of 1 KiB entries, which counts the entries read.
    struct Endless(Cell<usize>);

    impl Source for Endless {
        fn get(&self, _: Table, _: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
            Ok(None)
        }

        fn scan_range(
            &self,
            _: Table,
            _: KeyRange<'_>,
            visit: &mut Visit<'_>,
        ) -> Result<(), SourceError> {
            while visit(b"", &[0; 1_024]).is_continue() {
                self.0.set(self.0.get() + 1);
            }
            Ok(())
        }
    }

    #[test]
    fn read_ahead_is_bounded_by_entries_and_bytes() {
        for (entries, read) in [(64, 64), (usize::MAX, 1_024)] {
            let source = Endless(Cell::new(1));
            let ahead = ReadAhead {
                table: Table::Data,
                keys: Vec::new()..vec![1],
                entries,
                reverse: false,
            };
            assert_eq!(ahead.run(&source), Ok(()));
            assert_eq!(source.0.get(), read);
        }
    }
}
