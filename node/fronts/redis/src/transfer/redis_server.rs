//! A Redis or Valkey server, and how a whole key is read from it or written to it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use bytes::Bytes;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Client, ClientTlsConfig, ConnectionAddr, FromRedisValue, InfoDict,
    IntoConnectionInfo, ProtocolVersion, RedisError, RedisResult, TlsCertificates, Value, cmd,
    pipe,
};
use serde_bytes::ByteBuf;
use tokio::task::JoinSet;

use super::reply_budget::ReplyBudget;
use super::reply_size::Collection;
use crate::commit::MAX_ENTRIES;
use crate::entry::{Contents, Record};
use crate::keyspace::{LARGE_VALUE, TOO_LARGE, check_limits};
use starling::wire::MAX_VALUE;
use views::clock::wall;
use views::text::{excerpt, milliseconds};

/// A server that is not in cluster mode.
pub struct RedisServer(Client);

/// What a `rediss://` URL may need, as PEM.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "it has a private key")]
pub struct RedisTls {
    /// The authority of the server. Without it, those of the system are trusted.
    pub authority: Option<Vec<u8>>,
    /// The certificate of the client, and its key.
    pub identity: Option<[Vec<u8>; 2]>,
}

/// A connection to one database.
#[derive(Clone)]
pub(super) struct Database {
    connection: MultiplexedConnection,
    pub(super) budget: Arc<ReplyBudget>,
    has_memory_usage: bool,
    has_field_expiry: bool,
    _keep_alive: Arc<JoinSet<()>>,
}

/// The result of reading a key from the server.
pub(super) enum Found {
    Missing,
    Record(Record),
    /// The key exists, but Starling cannot hold it for this reason.
    Misfit(String),
}

pub(super) type Word = Vec<u8>;

impl RedisServer {
    /// Checks that the server answers. Errors never contain the password.
    pub async fn open(url: &str, password: Option<String>, tls: RedisTls) -> anyhow::Result<Self> {
        let info = url.into_connection_info().ok().context(BAD_URL)?;
        let settings = info.redis_settings().clone();
        ensure!(
            settings.db() == 0,
            "all databases are moved; nothing was done: leave the number out of the URL"
        );
        let settings = password
            .into_iter()
            .fold(settings, |it, password| it.set_password(password));
        let info = info.set_redis_settings(settings);
        let client = if let ConnectionAddr::TcpTls { .. } = info.addr() {
            let certificates = TlsCertificates {
                client_tls: (tls.identity).map(|[client_cert, client_key]| ClientTlsConfig {
                    client_cert,
                    client_key,
                }),
                root_cert: tls.authority,
            };
            Client::build_with_tls(info, certificates)?
        } else {
            let has_files = tls.authority.is_some() || tls.identity.is_some();
            ensure!(
                !has_files,
                "certificates need a rediss:// URL; nothing was done"
            );
            Client::open(info)?
        };
        let server = Self(client);
        let general = server
            .info("default")
            .await
            .with_context(|| format!("{} cannot be used, so nothing was done", server.address()))?;
        let is_sentinel = ["redis_mode", "server_mode"].iter().any(|name| {
            general
                .get::<String>(name)
                .is_some_and(|mode| mode == "sentinel")
        });
        ensure!(
            !is_sentinel,
            "{} is a Sentinel, which has no keys; nothing was done: name the primary",
            server.address()
        );
        if general
            .get::<String>("cluster_enabled")
            .is_some_and(|it| it == "1")
        {
            bail!(
                "{} is in cluster mode, which is not supported; nothing was done",
                server.address()
            );
        }
        Ok(server)
    }

    /// Returns the server's address, without a password.
    pub fn address(&self) -> String {
        self.0.get_connection_info().addr().to_string()
    }

    pub(super) async fn database(&self, number: u32) -> anyhow::Result<Database> {
        let config = AsyncConnectionConfig::new();
        let mut connection = self.connect(number, ProtocolVersion::RESP2, config).await?;
        // The error for an unknown command quotes the arguments, and the client drops a connection
        // whose error is not UTF-8. So optional commands are tried once, with plain arguments.
        let usage = cmd("MEMORY")
            .arg(&["USAGE", ""])
            .exec_async(&mut connection)
            .await;
        let expiry = cmd("HPTTL")
            .arg(&["", "FIELDS", "1", "a"])
            .exec_async(&mut connection)
            .await;
        Ok(Database {
            budget: Arc::new(ReplyBudget::new()),
            has_memory_usage: usage.is_ok(),
            has_field_expiry: !expiry.is_err_and(|error| error.code() == Some("ERR")),
            _keep_alive: Arc::new(keep_alive(connection.clone())),
            connection,
        })
    }

    pub(super) async fn connect(
        &self,
        database: u32,
        protocol: ProtocolVersion,
        config: AsyncConnectionConfig,
    ) -> anyhow::Result<MultiplexedConnection> {
        let info = self.0.get_connection_info().clone();
        let settings = info
            .redis_settings()
            .clone()
            .set_db(database.into())
            .set_protocol(protocol);
        let config = config
            .set_connection_timeout(Some(TIMEOUT))
            .set_response_timeout(Some(TIMEOUT));
        let client = Client::open(info.set_redis_settings(settings))?;
        (client
            .get_multiplexed_async_connection_with_config(&config)
            .await)
            .map_err(plain)
    }

    pub(super) async fn info(&self, section: &str) -> anyhow::Result<InfoDict> {
        self.database(0).await?.info(section).await
    }
}

impl std::fmt::Debug for RedisServer {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.address())
    }
}

impl Database {
    pub(super) async fn info(&self, section: &str) -> anyhow::Result<InfoDict> {
        self.ask(cmd("INFO").arg(section)).await
    }

    /// Returns a counter of `INFO stats`.
    pub(super) async fn statistic(&self, name: &str) -> anyhow::Result<Option<u64>> {
        Ok(self.info("stats").await?.get(name))
    }

    /// Returns whether this user may follow changes. The call fails on purpose, so that `check` can
    /// tell it from an application's calls in the statistics.
    pub(super) async fn has_tracking(&self) -> bool {
        let reply = self
            .ask::<()>(cmd("CLIENT").arg(&["TRACKING", "PROBE"]))
            .await;
        reply.is_err_and(|error| error.to_string().ends_with("syntax error"))
    }

    /// Returns the number of keys in each database of its server that has some.
    pub(super) async fn sizes(&self) -> anyhow::Result<BTreeMap<u32, u64>> {
        let info = self.info("keyspace").await?;
        let size = |name: &String| {
            let keys = figure(&info.get::<String>(name)?, "keys")?;
            Some((name.strip_prefix("db")?.parse().ok()?, keys))
        };
        Ok(info.keys().filter_map(size).collect())
    }

    /// Returns the number of keys in all databases of its server.
    pub(super) async fn key_count(&self) -> anyhow::Result<u64> {
        Ok(self.sizes().await?.values().sum())
    }

    /// Returns some keys, and the cursor for the next ones. The first cursor is 0.
    pub(super) async fn keys(&self, cursor: u64) -> anyhow::Result<(Vec<Bytes>, Option<u64>)> {
        let (next, keys): (u64, Vec<Word>) = self
            .ask(cmd("SCAN").arg(cursor).arg("COUNT").arg(500))
            .await?;
        Ok((
            keys.into_iter().map(Bytes::from).collect(),
            Some(next).filter(|&it| it != 0),
        ))
    }

    pub(super) async fn has(&self, key: &[u8]) -> anyhow::Result<bool> {
        self.ask(cmd("EXISTS").arg(key)).await
    }

    /// Returns the bytes that a key takes, or `None` if it is missing or the server does not tell.
    pub(super) async fn memory_usage(&self, key: &[u8]) -> RedisResult<Option<usize>> {
        if !self.has_memory_usage {
            return Ok(None);
        }
        // By default, the server extrapolates from five entries.
        self.query(cmd("MEMORY").arg("USAGE").arg(key).arg(&["SAMPLES", "0"]))
            .await
    }

    pub(super) async fn read(&self, key: &[u8]) -> anyhow::Result<Found> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            match self.read_once(key).await {
                // The key's type has changed between two commands.
                Err(error)
                    if error.downcast_ref().and_then(RedisError::code) == Some("WRONGTYPE")
                        && attempts < 10 => {}
                found => {
                    return found.map_err(|error| {
                        error
                            .downcast::<RedisError>()
                            .map_or_else(|other| other, plain)
                    });
                }
            }
        }
    }

    /// Replaces a key atomically, or deletes it.
    pub(super) async fn write(&self, key: &[u8], record: Option<&Record>) -> anyhow::Result<()> {
        let mut commands = pipe();
        commands.atomic().cmd("DEL").arg(key);
        if let Some(Record {
            contents,
            expires_ms,
        }) = record
        {
            let name = match contents {
                Contents::String(_) => "SET",
                Contents::Hash(_) => "HSET",
                Contents::Set(_) => "SADD",
                Contents::SortedSet(_) => "ZADD",
                Contents::List(_) => "RPUSH",
            };
            commands.cmd(name).arg(key);
            for (first, second) in contents.entries() {
                match name {
                    "ZADD" => commands.arg(second).arg(first),
                    _ => commands.arg(first).arg(second),
                };
            }
            if let Some(at_ms) = expires_ms {
                commands.cmd("PEXPIRE").arg(key).arg(at_ms - now_ms());
            }
        }
        commands
            .exec_async(&mut self.connection.clone())
            .await
            .map_err(plain)
    }

    /// Asks for the size first, because reading a large key would stall the server.
    async fn read_once(&self, key: &[u8]) -> anyhow::Result<Found> {
        let connection = &mut self.connection.clone();
        let type_name: String = cmd("TYPE").arg(key).query_async(connection).await?;
        let (count, read, arguments): (_, _, &[&str]) = match &*type_name {
            "none" => return Ok(Found::Missing),
            "string" => ("STRLEN", "GET", &[]),
            "hash" => ("HLEN", "HGETALL", &[]),
            "set" => ("SCARD", "SMEMBERS", &[]),
            "zset" => ("ZCARD", "ZRANGE", &["0", "-1", "WITHSCORES"]),
            "list" => ("LLEN", "LRANGE", &["0", "-1"]),
            _ => {
                let name = excerpt(type_name.as_bytes(), 40);
                return Ok(Found::Misfit(format!("its type is {name}")));
            }
        };
        let length: usize = cmd(count).arg(key).query_async(connection).await?;
        let bytes = match &*type_name {
            "string" if length > MAX_VALUE => return Ok(Found::Misfit(LARGE_VALUE.to_owned())),
            "string" => Some(length..=length),
            _ if length > MAX_ENTRIES => None,
            type_name => {
                let collection = Collection {
                    server: self,
                    key,
                    type_name,
                    length,
                };
                Box::pin(collection.reply_size()).await?
            }
        };
        let Some(bytes) = bytes else {
            return Ok(Found::Misfit(TOO_LARGE.to_owned()));
        };
        let _reserved = self.budget.reserve(self, bytes).await?;
        let value: Value = self.query(cmd(read).arg(key).arg(arguments)).await?;
        let ttl_ms: i64 = cmd("PTTL").arg(key).query_async(connection).await?;
        let expires_ms = (ttl_ms >= 0).then(|| now_ms().saturating_add(ttl_ms));
        if ttl_ms == -2 || value == Value::Nil || value.as_sequence().is_some_and(<[_]>::is_empty) {
            return Ok(Found::Missing);
        }
        let contents = contents_of(&type_name, value)?;
        if let Contents::Hash(hash) = &contents
            && self.has_field_expiry
            && has_expiring_field(connection, key, hash).await?
        {
            return Ok(Found::Misfit(
                "a field has a time to live of its own".to_owned(),
            ));
        }
        Ok(match check_limits(key, &contents) {
            Ok(()) => Found::Record(Record {
                contents,
                expires_ms,
            }),
            Err(why) => Found::Misfit(why.to_string()),
        })
    }

    /// Runs a command. Its error keeps the code that the server has sent.
    pub(super) async fn query<T: FromRedisValue>(&self, command: &redis::Cmd) -> RedisResult<T> {
        command.query_async(&mut self.connection.clone()).await
    }

    async fn ask<T: FromRedisValue>(&self, command: &redis::Cmd) -> anyhow::Result<T> {
        self.query(command).await.map_err(plain)
    }
}

/// Uses a connection until the result is dropped, because servers and proxies close idle ones.
pub(super) fn keep_alive(mut connection: MultiplexedConnection) -> JoinSet<()> {
    JoinSet::from_iter([async move {
        loop {
            tokio::time::sleep(KEEP_ALIVE).await;
            cmd("DBSIZE").exec_async(&mut connection).await.ok();
        }
    }])
}

/// Returns one number of a line such as `keys=3,expires=0`.
pub(super) fn figure(line: &str, name: &str) -> Option<u64> {
    let mut pairs = line.split(',').filter_map(|pair| pair.split_once('='));
    pairs.find(|pair| pair.0 == name)?.1.parse().ok()
}

pub(super) fn now_ms() -> i64 {
    milliseconds(wall()).cast_signed()
}

/// Flattens an error to its message, which already includes the messages of its causes.
pub(super) fn plain(error: impl std::fmt::Display) -> anyhow::Error {
    match error.to_string() {
        text if text.contains("NOAUTH") => anyhow!("Redis needs a password: pass --password-file"),
        text => anyhow!("Redis has failed: {text}"),
    }
}

fn contents_of(type_name: &str, value: Value) -> RedisResult<Contents> {
    let words =
        |value| Vec::<Word>::from_redis_value(value).map(|all| all.into_iter().map(ByteBuf::from));
    Ok(match type_name {
        "string" => Contents::String(Word::from_redis_value(value)?.into()),
        "hash" => {
            let fields = Vec::<(Word, Word)>::from_redis_value(value)?.into_iter();
            Contents::Hash(
                fields
                    .map(|(name, value)| (name.into(), value.into()))
                    .collect(),
            )
        }
        "zset" => {
            let members = Vec::<(Word, f64)>::from_redis_value(value)?.into_iter();
            // Adding 0.0 turns -0 into 0.
            Contents::SortedSet(
                members
                    .map(|(member, score)| (member.into(), score + 0.0))
                    .collect(),
            )
        }
        "set" => Contents::Set(words(value)?.collect()),
        _ => Contents::List(words(value)?.collect()),
    })
}

async fn has_expiring_field(
    connection: &mut MultiplexedConnection,
    key: &[u8],
    hash: &BTreeMap<ByteBuf, ByteBuf>,
) -> RedisResult<bool> {
    let names = Vec::from_iter(hash.keys().map(|name| &name[..]));
    let mut command = cmd("HPTTL");
    command.arg(key).arg("FIELDS").arg(names.len()).arg(names);
    let all: Vec<i64> = command.query_async(connection).await?;
    Ok(all.iter().any(|&ttl_ms| ttl_ms >= 0))
}

/// Below one second, the shortest idle `timeout` that a Redis server can be configured with.
const KEEP_ALIVE: Duration = Duration::from_millis(500);
/// Bounds each connect and each reply. A much shorter timeout would fail on a server that is busy
/// with a slow command; a longer one delays noticing a dead server.
const TIMEOUT: Duration = Duration::from_secs(10);
const BAD_URL: &str = "the URL of Redis must be like redis://HOST:6379 or rediss://USER@HOST:6380; \
                       nothing was done";
