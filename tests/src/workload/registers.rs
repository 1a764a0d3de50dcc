//! Strong keys as registers of numbers, and their history.
//!
//! The checker and its model of a register are those of the crate `todc-utils`, so they share no
//! mistake with Starling or its simulator.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::etcd::{EtcdOperation, EtcdSpecification, EtcdStatus};

use crate::cluster::until;
use starling::{Client, ErrorKind, Versioned};

/// The calls and responses on one key, each with the number of its operation.
type Actions = Vec<(usize, Action<EtcdOperation>)>;

/// Reads and writes the keys of a strong bucket, and records that. Every operation is repeated
/// until it has an answer.
#[derive(Debug)]
pub struct Registers {
    bucket: &'static str,
    keys: Mutex<BTreeMap<String, Actions>>,
}

impl Registers {
    /// Begins the history of a bucket's unused keys.
    pub fn new(bucket: &'static str) -> Self {
        Self {
            bucket,
            keys: Mutex::default(),
        }
    }

    /// Reads a key.
    ///
    /// # Errors
    /// If no attempt is answered in time.
    pub async fn read(&self, client: &Client, key: &str) -> anyhow::Result<Option<Versioned<u32>>> {
        let bucket = client.typed::<u32>(self.bucket).strong();
        let number = self.call(key, EtcdOperation::Read(EtcdStatus::Invoke, None));
        let found = until("a read", async || bucket.get(key).await.ok()).await?;
        let value = found.as_ref().map(|found| found.value);
        self.respond(key, number, EtcdOperation::Read(EtcdStatus::Okay, value));
        Ok(found)
    }

    /// Writes a number that the key has never had; with `over`, only if that is still current.
    ///
    /// # Errors
    /// If no attempt is answered in time.
    pub async fn write(
        &self,
        client: &Client,
        key: &str,
        value: u32,
        over: Option<&Versioned<u32>>,
    ) -> anyhow::Result<()> {
        let bucket = client.typed::<u32>(self.bucket).strong();
        let id = client.next_operation();
        let operation = |status| match over {
            Some(over) => EtcdOperation::CompareAndSwap(status, (over.value, value)),
            None => EtcdOperation::Write(status, value),
        };
        let number = self.call(key, operation(EtcdStatus::Invoke));
        let status = until("a write", async || {
            let write = match over {
                Some(over) => bucket.compare_and_set(key, over.version, &value),
                None => bucket.put(key, &value),
            };
            match write.operation_id(id).await {
                Ok(_) => Some(EtcdStatus::Okay),
                Err(error) => (error.kind() == ErrorKind::NotCurrent).then_some(EtcdStatus::Fail),
            }
        });
        self.respond(key, number, operation(status.await?));
        Ok(())
    }

    /// Returns the number of operations.
    ///
    /// # Errors
    /// If the history of a key is not linearizable.
    pub fn check(&self) -> anyhow::Result<usize> {
        let keys = self.keys();
        for (key, actions) in keys.iter() {
            let history = History::from_actions(actions.clone());
            let is_linearizable = WGLChecker::<EtcdSpecification>::is_linearizable(history);
            anyhow::ensure!(
                is_linearizable,
                "key {key} is not linearizable: {actions:?}"
            );
        }
        Ok(keys.values().map(|actions| actions.len() / 2).sum())
    }

    fn call(&self, key: &str, operation: EtcdOperation) -> usize {
        let mut keys = self.keys();
        let actions = keys.entry(key.to_owned()).or_default();
        actions.push((actions.len(), Action::Call(operation)));
        actions.len() - 1
    }

    fn respond(&self, key: &str, number: usize, operation: EtcdOperation) {
        self.keys()
            .entry(key.to_owned())
            .or_default()
            .push((number, Action::Response(operation)));
    }

    fn keys(&self) -> MutexGuard<'_, BTreeMap<String, Actions>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
