//! The names of the keys that change in a Redis, from `CLIENT TRACKING` in its broadcast mode. That
//! needs no setting at the server. Its messages name no database.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use anyhow::Context;
use bytes::Bytes;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, InfoDict, ProtocolVersion, PushInfo, PushKind, Value, cmd};
use tokio::task::JoinSet;

use super::redis_server::{RedisServer, figure, keep_alive, plain};
use crate::mutex::lock;
use views::clock::Stopwatch;

pub(super) struct Subscription {
    connection: MultiplexedConnection,
    changes: Arc<Mutex<Changes>>,
    /// How often the server has run `SWAPDB`, for which it sends no message.
    swaps: Option<u64>,
    _keep_alive: JoinSet<()>,
}

/// The changes since the last call of `take`.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) names: BTreeSet<Bytes>,
    bytes: usize,
    /// The time since the first of these changes.
    pub(super) oldest: Option<Stopwatch>,
    /// A database was flushed or swapped, or too many keys have changed to track their names.
    pub(super) is_everything: bool,
}

impl Subscription {
    pub(super) async fn open(server: &RedisServer) -> anyhow::Result<Self> {
        let changes = Arc::<Mutex<Changes>>::default();
        let shared = Arc::clone(&changes);
        let config = AsyncConnectionConfig::new().set_push_sender(move |message: PushInfo| {
            if message.kind == PushKind::Invalidate {
                lock(&shared).add(message.data);
            }
            Ok::<_, Infallible>(())
        });
        let mut connection = server.connect(0, ProtocolVersion::RESP3, config).await?;
        let mut command = cmd("CLIENT");
        command.arg(&["TRACKING", "ON", "BCAST"]);
        let subscribed = command.exec_async(&mut connection).await;
        subscribed.map_err(plain).context(NO_TRACKING)?;
        Ok(Self {
            swaps: swaps(&mut connection).await,
            _keep_alive: keep_alive(connection.clone()),
            connection,
            changes,
        })
    }

    /// Returns all changes up to now. Fails if the connection was lost, since changes may be
    /// missing.
    pub(super) async fn take(&mut self) -> anyhow::Result<Changes> {
        let swaps = swaps(&mut self.connection).await;
        // The server sends its messages after a round of commands, so the first reply may overtake
        // them.
        for _ in 0..2 {
            cmd("DBSIZE")
                .exec_async(&mut self.connection)
                .await
                .map_err(plain)?;
        }
        let mut changes = std::mem::take(&mut *lock(&self.changes));
        changes.is_everything |= std::mem::replace(&mut self.swaps, swaps) != swaps;
        Ok(changes)
    }

    /// Returns how many changes are not taken yet, and the age of the oldest.
    pub(super) fn waiting(&self) -> (usize, Option<Stopwatch>) {
        let changes = lock(&self.changes);
        (changes.names.len(), changes.oldest)
    }
}

impl Changes {
    fn add(&mut self, message: Vec<Value>) {
        self.oldest.get_or_insert_with(Stopwatch::start);
        let Some(Value::Array(names)) = message.into_iter().next() else {
            self.is_everything = true;
            return;
        };
        for name in names {
            if let Value::BulkString(name) = name {
                let size = name.len() + NAME_OVERHEAD;
                self.bytes += if self.names.insert(name.into()) {
                    size
                } else {
                    0
                };
            }
        }
        if self.bytes > MAX_BYTES {
            *self = Self {
                is_everything: true,
                oldest: self.oldest,
                ..Self::default()
            };
        }
    }
}

/// Hosted servers may deny the statistics.
async fn swaps(connection: &mut MultiplexedConnection) -> Option<u64> {
    let statistics = cmd("INFO")
        .arg("commandstats")
        .query_async(connection)
        .await;
    let statistics: InfoDict = statistics.ok()?;
    figure(&statistics.get::<String>("cmdstat_swapdb")?, "calls")
}

const MAX_BYTES: usize = 256 << 20;
const NAME_OVERHEAD: usize = 64;
const NO_TRACKING: &str = "changes cannot be followed without CLIENT TRACKING, which Redis has \
                           from version 6 on. Stop the writers, and run `finish` without --wait";
