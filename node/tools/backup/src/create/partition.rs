//! Brings the layers of one partition up to date.
//!
//! If an owner can continue from the saved cursor, only changes are transferred. Otherwise the
//! owner scans the partition, and the scan is compared with the stored layers to detect deletions.
//! Changes made during the scan are sent afterwards, so the result is a point-in-time state of one
//! owner.

use std::cell::Cell;
use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_bytes::ByteBuf;

use super::feed::Feed;
use super::{Run, volume};
use crate::clock::WEEK_MS;
use crate::error::Error;
use crate::layers::{self, LayerWriter, Merged, Overlay, Removals};
use crate::repository::{Layer, Partition, Volume};
use ring::mutant;
use starling::wire::{BackupChange, BackupEntry, BackupPage};

/// One attempt to back up a partition.
struct Attempt<'a> {
    run: &'a Run<'a>,
    feed: &'a mut Feed,
    partition: Partition,
    changes: u64,
    unreadable: u64,
    /// The positions of the strong keys that had no majority.
    unconfirmed: BTreeSet<ByteBuf>,
}

/// Backs up a partition by adding layers to `earlier`, its state in the parent backup.
pub(super) async fn back_up(run: &Run<'_>, mut earlier: Partition) -> Result<Partition, Error> {
    let n = earlier.n;
    let number = earlier.number;
    // Force a weekly scan. A scan also finds damaged objects, and drops expired or emptied data,
    // for which there are no events.
    if run.time.now_ms().abs_diff(earlier.scanned_ms) > WEEK_MS {
        earlier.cursor = None;
    }
    let mut feed = Feed::new(n, number, run.nodes.keep_ms, earlier.cursor.clone());
    loop {
        let mut attempt = Attempt {
            run,
            feed: &mut feed,
            partition: earlier.clone(),
            changes: 0,
            unreadable: 0,
            unconfirmed: BTreeSet::new(),
        };
        match attempt.read().await {
            Ok(Some(())) => return Ok(attempt.finish()),
            Ok(None) => earlier.cursor = None,
            Err(error) if error.is_damage() => {
                run.warn(format!(
                    "{error}; its partition is stored again, and earlier backups may need it"
                ));
                earlier.cursor = None;
                earlier.layers = Vec::new();
                feed.restart();
            }
            Err(error) => return Err(error),
        }
    }
}

impl<'a> Attempt<'a> {
    /// Stores pages until the owner has no more changes. Returns `None` if the feed restarts.
    async fn read(&mut self) -> Result<Option<()>, Error> {
        let first = match self.partition.cursor.take() {
            Some(_) => self.page().await?,
            None => self.scan().await?,
        };
        let mut next = first;
        let mut overlay = Overlay::default();
        while let Some(page) = next {
            self.changes += page.entries.len() as u64;
            page.entries
                .into_iter()
                .for_each(|entry| self.add(entry, &mut overlay));
            if page.is_caught_up {
                self.carry_over(&mut overlay).await?;
            }
            if overlay.is_full() || page.is_caught_up {
                let layer = overlay.flush(self.writer()).await?;
                self.push(layer).await?;
            }
            if page.is_caught_up {
                self.partition.cursor = Some(page.cursor);
                return self.update_volume().await.map(Some);
            }
            next = self.page().await?;
        }
        Ok(None)
    }

    fn add(&mut self, entry: BackupEntry, overlay: &mut Overlay) {
        if let Some(counted) = &mut self.partition.volume {
            volume::note_change(counted, &entry);
        }
        overlay.add(entry);
    }

    /// Copies unconfirmed strong keys from the previous backup, so that a missing majority does not
    /// look like a deletion.
    async fn carry_over(&mut self, overlay: &mut Overlay) -> Result<(), Error> {
        let earlier = &self.run.earlier;
        let n = self.partition.n;
        let number = self.partition.number;
        let previous = earlier.previous.as_ref();
        let previous = previous.filter(|_| earlier.is_own && !self.unconfirmed.is_empty());
        let Some(previous) = previous.and_then(|manifest| manifest.partition(n, number)) else {
            return Ok(());
        };
        let mut entries = Merged::new(self.run.repository, &previous.layers, Removals::Applied);
        loop {
            match entries.next().await {
                Ok(Some(entry)) if self.unconfirmed.contains(&entry.position) => {
                    self.add(entry, overlay);
                }
                Ok(Some(_)) => {}
                Ok(None) => return Ok(()),
                Err(error) if error.is_damage() => {
                    self.run
                        .warn(format!("{error}; some strong keys are left out"));
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn update_volume(&mut self) -> Result<(), Error> {
        let Partition { layers, volume, .. } = &mut self.partition;
        let is_right = |entry| volume::is_about_right(entry, &self.run.manifest.borrow().buckets);
        if !volume.as_ref().is_some_and(is_right) {
            *volume = Some(volume::count(self.run.repository, layers).await?);
        }
        Ok(())
    }

    /// Scans the partition and stores the difference from the existing layers as a new layer.
    /// Returns the page to continue with, or `None` if the feed restarts.
    async fn scan(&mut self) -> Result<Option<BackupPage>, Error> {
        let mut stored = Merged::new(
            self.run.repository,
            &self.partition.layers,
            Removals::Applied,
        );
        let mut old = stored.next().await?;
        let mut writer = self.writer();
        let mut next = self.page().await?;
        let mut counted = Volume::default();
        while let Some(page) = next.as_mut().filter(|page| page.is_scanned) {
            // Merge join on position: a stored entry that the scan skips has been deleted.
            for new in std::mem::take(&mut page.entries) {
                while let Some(gone) = old.take_if(|old| old.position < new.position) {
                    self.remove(gone, &mut writer).await?;
                    old = stored.next().await?;
                }
                volume::add(&mut counted, &new);
                let before = old.take_if(|old| old.position == new.position);
                if before.is_some() {
                    old = stored.next().await?;
                }
                if before.map_or(REMOVED, |entry| entry.change) != new.change {
                    self.changes += 1;
                    writer.add(&new).await?;
                }
            }
            if page.is_caught_up {
                break;
            }
            next = self.page().await?;
        }
        let Some(page) = next else { return Ok(None) };
        while let Some(gone) = old {
            self.remove(gone, &mut writer).await?;
            old = stored.next().await?;
        }
        self.push(writer.finish().await?).await?;
        self.partition.scanned_ms = self.run.time.now_ms();
        self.partition.volume = Some(counted);
        mutant!(ChangesInScanIgnored => return Ok(Some(BackupPage {
            entries: Vec::new(),
            ..page
        })));
        Ok(Some(page))
    }

    async fn remove(
        &mut self,
        mut gone: BackupEntry,
        writer: &mut LayerWriter<'_>,
    ) -> Result<(), Error> {
        mutant!(DeletesMissed => return Ok(()));
        gone.change = REMOVED;
        self.changes += 1;
        writer.add(&gone).await
    }

    /// Fetches the next page, reads its strong keys, and turns unreadable parts into removals. Only
    /// `Contents` and `Cleared` entries remain.
    async fn page(&mut self) -> Result<Option<BackupPage>, Error> {
        let run = self.run;
        let place = (self.partition.n, self.partition.number);
        let Some(mut page) = run.nodes.next_page(self.feed, place).await? else {
            return Ok(None);
        };
        for entry in &mut page.entries {
            if let BackupChange::Unreadable(reason) = &entry.change {
                run.warn(format!("a part of key {} is left out: {reason}", entry.key));
                entry.change = REMOVED;
                self.unreadable += 1;
            }
        }
        self.read_strong(&mut page).await?;
        debug_assert!(
            page.entries
                .iter()
                .all(|entry| entry.change != BackupChange::Candidate),
            "a strong key was not resolved"
        );
        run.handle_page(&page).await;
        Ok(Some(page))
    }

    /// Resolves each `Candidate` entry with a strong read. A key without a majority gets empty
    /// contents, and is added to `unconfirmed`.
    async fn read_strong(&mut self, page: &mut BackupPage) -> Result<(), Error> {
        // All keys of a partition have the same voters, so skip further reads after the first
        // failure.
        let run = self.run;
        let has_failed = Cell::new(!self.unconfirmed.is_empty());
        let read = async |entry: &mut BackupEntry| {
            let contents = match has_failed.get() {
                true => None,
                false => run.strong.read(run.nodes, entry, run.time).await?,
            };
            let position = contents.is_none().then(|| entry.position.clone());
            has_failed.set(has_failed.get() || contents.is_none());
            entry.change = BackupChange::Contents(contents.unwrap_or_default());
            Ok::<_, Error>(position)
        };
        let strong = page
            .entries
            .iter_mut()
            .filter(|entry| entry.change == BackupChange::Candidate);
        let reads = stream::iter(strong)
            .map(read)
            .buffer_unordered(STRONG_READS);
        let failed: Vec<_> = reads.try_collect().await?;
        self.unconfirmed.extend(failed.into_iter().flatten());
        Ok(())
    }

    fn writer(&self) -> LayerWriter<'a> {
        LayerWriter::new(self.run.repository, self.run.id)
    }

    async fn push(&mut self, layer: Layer) -> Result<(), Error> {
        layers::push(
            self.run.repository,
            self.run.id,
            &mut self.partition.layers,
            layer,
        )
        .await
    }

    fn finish(mut self) -> Partition {
        let map = self.run.nodes.client.topology();
        let name = |&id| {
            map.node(id)
                .map_or_else(|| id.to_string(), |info| info.name.clone())
        };
        let mut manifest = self.run.manifest.borrow_mut();
        manifest
            .unheard
            .extend(self.feed.unheard().iter().map(name));
        manifest.changes += self.changes;
        manifest.unreadable += self.unreadable;
        manifest.unconfirmed += self.unconfirmed.len() as u64;
        // If data is missing, drop the cursor, so that the next backup scans and finds that data.
        let lacks = self.unreadable > 0 || !self.unconfirmed.is_empty();
        self.partition.cursor.take_if(|_| lacks);
        self.partition
    }
}

const REMOVED: BackupChange = BackupChange::Contents(Vec::new());
const STRONG_READS: usize = 16;
