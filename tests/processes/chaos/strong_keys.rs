//! Clients of strong keys and of a lease, during the faults of a round.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::ensure;
use futures_util::future::try_join_all;

use starling::{Client, Lease};
use starling_tests::workload::{Registers, Shared};

/// The strong bucket.
pub const BUCKET: &str = "strong";
const PAUSE: Duration = Duration::from_millis(40);
/// A short history is quick to check, and new keys are in other partitions.
const WRITES_PER_KEY: u32 = 20;

/// How many operations and leases were checked.
#[derive(Debug, Clone, Copy, Default)]
pub struct StrongCounts {
    pub operations: usize,
    pub leases: usize,
}

/// The fencing tokens so far, and the lease of the last one unless it was released.
type Holders = Mutex<(Vec<u64>, Option<Lease>)>;

/// Works until the sessions are told to stop, and checks what the clients were told.
pub async fn run(
    clients: [Client; 2],
    seed: u64,
    shared: Arc<Shared>,
) -> anyhow::Result<StrongCounts> {
    let registers = Registers::new(BUCKET);
    let writes = AtomicU32::new(0);
    let holders = Holders::default();
    let writers = clients
        .iter()
        .cycle()
        .take(4)
        .map(|client| write(client, seed, &registers, &writes, &shared));
    let rivals = clients
        .iter()
        .map(|client| compete(client, &holders, &shared));
    tokio::try_join!(try_join_all(writers), try_join_all(rivals))?;
    let tokens = holders.into_inner().expect("no task has panicked").0;
    ensure!(
        tokens.is_sorted_by(|a, b| a < b),
        "fencing tokens: {tokens:?}"
    );
    Ok(StrongCounts {
        operations: registers.check()?,
        leases: tokens.len(),
    })
}

async fn write(
    client: &Client,
    seed: u64,
    registers: &Registers,
    writes: &AtomicU32,
    shared: &Shared,
) -> anyhow::Result<()> {
    while !shared.is_over() {
        let value = writes.fetch_add(1, Ordering::Relaxed);
        let key = format!("{seed:016x}-{}", value / WRITES_PER_KEY);
        let found = registers.read(client, &key).await?;
        tokio::time::sleep(PAUSE.mul_f64(fastrand::f64())).await;
        registers
            .write(
                client,
                &key,
                value,
                found.as_ref().filter(|_| !value.is_multiple_of(3)),
            )
            .await?;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

async fn compete(client: &Client, holders: &Holders, shared: &Shared) -> anyhow::Result<()> {
    let ttl = Duration::from_secs(1);
    while !shared.is_over() {
        let Ok(Some(lease)) = client
            .strong(BUCKET)
            .lease("lock")
            .ttl(ttl)
            .wait_at_most(ttl)
            .await
        else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let token = lease.fencing_token();
        {
            let (tokens, last) = &mut *holders.lock().expect("no task has panicked");
            let is_shared = last.as_ref().is_some_and(Lease::is_held) && lease.is_held();
            ensure!(!is_shared, "{token} is held beside {last:?}");
            tokens.push(token);
            *last = Some(lease);
        }
        tokio::time::sleep(ttl.mul_f64(fastrand::f64())).await;
        // Dropping it releases it.
        holders
            .lock()
            .expect("no task has panicked")
            .1
            .take_if(|lease| lease.fencing_token() == token);
    }
    Ok(())
}
