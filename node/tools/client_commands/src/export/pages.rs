//! Reads the pages of an export, with retries for as long as a cluster may need to recover.

use futures_util::{Stream, TryStreamExt, stream};
use tokio::sync::mpsc;

use starling::wire::{Content, Held, ListedKey};
use starling::{Contents, Error, Keys, OuterRetries};

/// Some keys of the bucket, most of them with their contents.
#[derive(Debug)]
pub(super) struct KeyPage {
    pub(super) entries: Vec<ListedKey>,
    /// The cursor after the page; `None` after the last page.
    pub(super) cursor: Option<String>,
    /// How many partitions of the ring are finished.
    pub(super) partitions: u32,
}

/// The pages of the bucket. The next page is read while the caller works on the current one.
#[derive(Debug)]
pub(super) struct KeyPages(mpsc::Receiver<Result<Option<KeyPage>, Error>>);

/// The contents of one key.
#[derive(Debug)]
pub(super) enum KeyContents {
    /// All contents, from the page of the key. `None` once they are returned.
    Listed(Option<Vec<Content>>),
    /// A key that is read by itself.
    Alone(Contents),
}

pub(super) type NextContents = Result<Option<Vec<Content>>, Error>;

impl KeyPages {
    pub(super) fn start(mut keys: Keys) -> Self {
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Ok(room) = sender.reserve().await {
                let page = next_key_page(&mut keys).await;
                let is_last = !matches!(page, Ok(Some(_)));
                room.send(page);
                if is_last {
                    break;
                }
            }
        });
        Self(receiver)
    }

    /// Returns the next page, or `None` after the last one.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<KeyPage>> {
        match self.0.recv().await {
            Some(page) => Ok(page?),
            None => anyhow::bail!("the task that lists the keys has failed"),
        }
    }

    /// Returns the keys of all pages.
    pub(super) fn entries(self) -> impl Stream<Item = anyhow::Result<ListedKey>> {
        let pages = stream::try_unfold(self, async |mut pages| {
            anyhow::Ok(pages.next().await?.map(|page| (page, pages)))
        });
        let entries = |page: KeyPage| stream::iter(page.entries.into_iter().map(Ok));
        pages.map_ok(entries).try_flatten()
    }
}

impl KeyContents {
    /// `alone` begins the read of a key that its page does not show.
    pub(super) fn of(held: Held, alone: impl FnOnce() -> Contents) -> Self {
        match held {
            Held::Contents(contents) => Self::Listed(Some(contents)),
            Held::Unread | Held::State(_) => Self::Alone(alone()),
        }
    }

    /// Returns the next pieces, or `None` at the end.
    pub(super) async fn next(&mut self) -> NextContents {
        let contents = match self {
            Self::Listed(all) => return Ok(all.take()),
            Self::Alone(contents) => contents,
        };
        let mut retries = OuterRetries::start();
        loop {
            match contents.next_page().await {
                Err(error) => retries.wait(error).await?,
                page => return page,
            }
        }
    }
}

async fn next_key_page(keys: &mut Keys) -> Result<Option<KeyPage>, Error> {
    let mut retries = OuterRetries::start();
    let entries = loop {
        match keys.next_entries().await {
            Ok(entries) => break entries,
            Err(error) => retries.wait(error).await?,
        }
    };
    Ok(entries.map(|entries| KeyPage {
        entries,
        cursor: keys.cursor(),
        partitions: keys.progress().0,
    }))
}
