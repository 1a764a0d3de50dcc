//! The options that set the defaults of a bucket.

use anyhow::Context;
use bytesize::ByteSize;
use clap::Args;

use crate::data::DurabilityName;
use starling::{BucketSetting, Siblings, parse_duration};

/// The defaults of a bucket, for the requests that do not say otherwise.
#[derive(Debug, Clone, Args)]
pub struct DefaultOptions {
    /// Replicas that must answer a read. A new bucket has 'majority'.
    #[arg(short, long, value_name = "COUNT|majority")]
    #[arg(value_parser = |text: &str| parse_quorum(text).map(BucketSetting::R))]
    r: Option<BucketSetting>,
    /// Replicas that must have a write. A new bucket has 'majority'.
    #[arg(short, long, value_name = "COUNT|majority")]
    #[arg(value_parser = |text: &str| parse_quorum(text).map(BucketSetting::W))]
    w: Option<BucketSetting>,
    /// Durability of a write at each replica. A new bucket has 'synced'.
    #[arg(long, value_enum, value_name = "LEVEL")]
    durability: Option<DurabilityName>,
    /// Time to live of what is written from now on. With --key-expiry it applies to whole keys, and
    /// otherwise to values, registers, lists, `set` and `grow-set`. A new bucket has 'never'.
    #[arg(long, value_name = "DURATION|never", value_parser = parse_ttl)]
    ttl: Option<BucketSetting>,
    /// The approximate size, at each replica and before compression, above which writes that add
    /// data fail; such as 10GiB.
    #[arg(long, value_name = "SIZE|none", value_parser = parse_size)]
    max_size: Option<BucketSetting>,
    /// How many concurrent values (siblings) a key may have. A new bucket has 64. The maximum is
    /// the nodes' `limits.siblings` (64 by default), and never more than 255. 'latest' keeps only
    /// the last value written.
    #[arg(long, value_name = "COUNT|latest")]
    siblings: Option<Siblings>,
    /// Let stand-ins accept writes for owners that are down.
    #[arg(long)]
    sloppy: bool,
    /// Use no stand-ins, as a new bucket does.
    #[arg(long, conflicts_with = "sloppy")]
    no_sloppy: bool,
}

impl DefaultOptions {
    /// Returns the settings that were given.
    pub(super) fn settings(&self) -> Vec<BucketSetting> {
        let durability = self.durability.map(Into::into);
        let all = [
            self.r,
            self.w,
            durability.map(BucketSetting::Durability),
            self.ttl,
            self.max_size,
            self.siblings.map(BucketSetting::Siblings),
            (self.sloppy || self.no_sloppy).then_some(BucketSetting::Sloppy(self.sloppy)),
        ];
        all.into_iter().flatten().collect()
    }
}

fn parse_quorum(text: &str) -> anyhow::Result<Option<u8>> {
    let count = (text != "majority").then(|| text.parse()).transpose();
    count
        .ok()
        .context("give a number from 1 to n, or `majority`")
}

fn parse_ttl(text: &str) -> anyhow::Result<BucketSetting> {
    let ttl = (text != "never").then(|| parse_duration(text));
    Ok(BucketSetting::Ttl(ttl.transpose()?))
}

fn parse_size(text: &str) -> anyhow::Result<BucketSetting> {
    let size = (text != "none")
        .then(|| text.parse::<ByteSize>())
        .transpose();
    // The parser saturates.
    let size = size.ok().filter(|size| *size != Some(ByteSize(u64::MAX)));
    let size = size.context("give a size such as 10GiB, or `none`")?;
    Ok(BucketSetting::MaxSize(size.map(|size| size.0)))
}
