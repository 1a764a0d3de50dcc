//! A session store for `tower-sessions`. Copy this file into your service, and pass the store to
//! `SessionManagerLayer::new`. It needs the crates `async-trait` and `tower-sessions-core`.

use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use tower_sessions_core::session::{Id, Record};
use tower_sessions_core::session_store::{Error, Result, SessionStore};

use starling::field::Whole;
use starling::{Client, Documents, ErrorKind, KeyExpiry, Kind};

#[derive(Debug, Clone)]
pub struct StarlingStore(Documents<Login>);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Login {
    /// Only `create` writes this field. If a save passes a logout during a failover, it leaves the
    /// record without this mark, so the user stays logged out.
    is_open: bool,
    record: Option<Whole<Record>>,
}

impl StarlingStore {
    pub async fn new(client: &Client, bucket: &str) -> Result<Self> {
        client
            .create_bucket(bucket)
            .kind(Kind::Map)
            .key_expiry(KeyExpiry::Fixed)
            .await
            .map_err(backend)?;
        Ok(Self(client.documents(bucket)))
    }
}

#[async_trait]
impl SessionStore for StarlingStore {
    async fn create(&self, record: &mut Record) -> Result<()> {
        loop {
            let mut login = self
                .0
                .get_or_default(record.id.to_string())
                .await
                .map_err(backend)?;
            if !login.exists() {
                *login = Login {
                    is_open: true,
                    record: Some(Whole(record.clone())),
                };
                return login
                    .save()
                    .ttl(time_left(record))
                    .await
                    .map(drop)
                    .map_err(backend);
            }
            record.id = Id::default();
        }
    }

    async fn save(&self, record: &Record) -> Result<()> {
        let Some(mut login) = self.0.get(record.id.to_string()).await.map_err(backend)? else {
            return Ok(());
        };
        login.record = Some(Whole(record.clone()));
        match login.save().ttl(time_left(record)).await {
            // The user has logged out since the read.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            saved => saved.map(drop).map_err(backend),
        }
    }

    async fn load(&self, id: &Id) -> Result<Option<Record>> {
        let login = self
            .0
            .get_or_default(id.to_string())
            .await
            .map_err(backend)?
            .into_value();
        Ok(login
            .record
            .map(|Whole(record)| record)
            .filter(|record| login.is_open && record.expiry_date > SystemTime::now()))
    }

    async fn delete(&self, id: &Id) -> Result<()> {
        self.0
            .delete(id.to_string())
            .await
            .map(drop)
            .map_err(backend)
    }
}

fn time_left(record: &Record) -> Duration {
    let left = SystemTime::from(record.expiry_date).duration_since(SystemTime::now());
    left.unwrap_or_default().max(Duration::from_millis(1))
}

fn backend(error: starling::Error) -> Error {
    Error::Backend(error.to_string())
}
