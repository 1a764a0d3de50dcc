//! Brings the layers of one partition up to date.
//!
//! If an owner continues the cursor, only what has changed arrives. Otherwise it scans all parts,
//! which are compared with the layers: what the scan lacks was removed. The changes during the scan
//! follow it, so the result is the state of one owner at one moment.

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

/// One attempt at a partition.
struct Attempt<'a> {
    run: &'a Run<'a>,
    feed: &'a mut Feed,
    partition: Partition,
    changes: u64,
    unreadable: u64,
    /// The positions of the strong keys that had no majority.
    unconfirmed: BTreeSet<ByteBuf>,
}

/// Returns a partition as it is now, on top of what an earlier backup has of it.
pub(super) async fn back_up(run: &Run<'_>, mut earlier: Partition) -> Result<Partition, Error> {
    let n = earlier.n;
    let number = earlier.number;
    // A scan also finds damaged objects, and drops what expired or was emptied without an event.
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
    /// Reads until an owner has nothing more. `None` if no owner continues.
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

    /// Gives the strong keys without a majority the state that they have in the backup before.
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

    /// Scans the partition, and stores how it differs. Returns the page after the scan.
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

    /// Returns a page whose entries are all contents or clears.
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
        run.handle_page(&page).await;
        Ok(Some(page))
    }

    /// Replaces the candidates of a page by their contents. Those without a majority have none.
    async fn read_strong(&mut self, page: &mut BackupPage) -> Result<(), Error> {
        // All keys of a partition have the same voters, so one wait is enough.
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
        // The next backup has to find again what this one lacks.
        let lacks = self.unreadable > 0 || !self.unconfirmed.is_empty();
        self.partition.cursor.take_if(|_| lacks);
        self.partition
    }
}

const REMOVED: BackupChange = BackupChange::Contents(Vec::new());
const STRONG_READS: usize = 16;
