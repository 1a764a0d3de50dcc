//! Brings the layers of one partition up to date.
//!
//! If an owner continues the cursor, only what has changed arrives. Otherwise it scans all parts,
//! which are compared with the layers: what the scan lacks was removed. The changes during the scan
//! follow it, so the result is the state of one owner at one moment.

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_bytes::ByteBuf;

use super::Run;
use super::feed::Feed;
use crate::clock::{WEEK_MS, wall_ms};
use crate::error::{Error, persist};
use crate::layers::{self, LayerWriter, Merged, Overlay, Removals};
use crate::repository::{Layer, Partition};
use protocol::mutant;
use starling::wire::{BackupChange, BackupEntry, BackupPage, Content, Edit, Kind, Mutation};

/// One attempt at a partition.
struct Attempt<'a> {
    run: &'a Run<'a>,
    feed: &'a mut Feed,
    partition: Partition,
    changes: u64,
    unreadable: u64,
}

/// Returns a partition as it is now, on top of what an earlier backup has of it.
pub(super) async fn back_up(run: &Run<'_>, mut earlier: Partition) -> Result<Partition, Error> {
    let (n, number) = (earlier.n, earlier.number);
    // A scan also finds damaged objects, and drops what expired or was emptied without an event.
    if wall_ms().saturating_sub(earlier.scanned_ms) > WEEK_MS {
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
        };
        match attempt.read().await {
            Ok(Some(())) => return Ok(attempt.finish()),
            Ok(None) => earlier.cursor = None,
            Err(error) if error.is_damage() => {
                run.warn(format!(
                    "{error}; its partition is stored again, and earlier backups may need it"
                ));
                (earlier.cursor, earlier.layers) = (None, Vec::new());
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
        let (mut next, mut overlay) = (first, Overlay::default());
        while let Some(page) = next {
            self.changes += page.entries.len() as u64;
            page.entries.into_iter().for_each(|it| overlay.add(it));
            if overlay.is_full() || page.is_caught_up {
                let layer = overlay.flush(self.writer()).await?;
                self.push(layer).await?;
            }
            if page.is_caught_up {
                self.partition.cursor = Some(page.cursor);
                return Ok(Some(()));
            }
            next = self.page().await?;
        }
        Ok(None)
    }

    /// Scans the partition, and stores how it differs. Returns the page after the scan.
    async fn scan(&mut self) -> Result<Option<BackupPage>, Error> {
        let mut stored = Merged::new(
            self.run.repository,
            &self.partition.layers,
            Removals::Applied,
        );
        let (mut old, mut writer) = (stored.next().await?, self.writer());
        let mut next = self.page().await?;
        while let Some(page) = next.as_mut().filter(|page| page.is_scanned) {
            for new in std::mem::take(&mut page.entries) {
                while let Some(gone) = old.take_if(|old| old.position < new.position) {
                    self.remove(gone, &mut writer).await?;
                    old = stored.next().await?;
                }
                let before = old.take_if(|old| old.position == new.position);
                if before.is_some() {
                    old = stored.next().await?;
                }
                if before.map_or(REMOVED, |it| it.change) != new.change {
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
        self.partition.scanned_ms = wall_ms();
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
        let (run, place) = (self.run, (self.partition.n, self.partition.number));
        let Some(mut page) = run.nodes.next_page(self.feed, place).await? else {
            return Ok(None);
        };
        for entry in &mut page.entries {
            if let BackupChange::Unreadable(reason) = &entry.change {
                run.warn(format!("a part of key {} is left out: {reason}", entry.key));
                (entry.change, self.unreadable) = (REMOVED, self.unreadable + 1);
            }
        }
        let strong = page
            .entries
            .iter_mut()
            .filter(|it| it.change == BackupChange::Candidate);
        let reads = stream::iter(strong).map(|entry| read_strong(run, entry));
        reads
            .buffer_unordered(STRONG_READS)
            .try_collect::<()>()
            .await?;
        run.handle_page(&page).await;
        Ok(Some(page))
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
                .map_or_else(|| id.to_string(), |it| it.name.clone())
        };
        let mut manifest = self.run.manifest.borrow_mut();
        manifest
            .unheard
            .extend(self.feed.unheard().iter().map(name));
        manifest.changes += self.changes;
        manifest.unreadable += self.unreadable;
        // The next backup has to find the unreadable parts again.
        self.partition.cursor.take_if(|_| self.unreadable > 0);
        self.partition
    }
}

/// Reads the value that was chosen: the rows of a strong key also hold proposals that lose.
async fn read_strong(run: &Run<'_>, entry: &mut BackupEntry) -> Result<(), Error> {
    let found = match run.name_of(entry.bucket).await? {
        Some(name) => persist(|_| run.nodes.client.strong(&name).get(&entry.key)).await?,
        None => None,
    };
    let contents = found.map(|found| Content {
        edit: Edit::of_key(Kind::Value, Mutation::Put(ByteBuf::from(found.value))),
        expires_ms: None,
    });
    entry.change = BackupChange::Contents(contents.into_iter().collect());
    Ok(())
}

const REMOVED: BackupChange = BackupChange::Contents(Vec::new());
const STRONG_READS: usize = 16;
