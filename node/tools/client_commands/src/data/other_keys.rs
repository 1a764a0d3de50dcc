//! Finds the keys that a command without `--sort` leaves out. A partition key, such as a
//! customer, is easily taken for all keys under it.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use super::scan::next_entry;
use super::target::KeyArgs;
use crate::text::shell_word;
use starling::{Client, Error, ErrorKind};

/// There are keys with a sort key under a partition key.
pub(crate) struct OtherKeys {
    /// Whether the key without a sort key exists too.
    pub(crate) has_key: bool,
    /// Says that they remain, and how to see and delete them.
    pub(crate) advice: String,
}

/// Returns `None` if there are no such keys, if `--sort` is given, without the right to read, and
/// for a strong bucket, which has no scans. At most `most_replicas` must answer.
pub(crate) async fn find(
    client: &Client,
    target: &KeyArgs,
    most_replicas: Option<u8>,
) -> Result<Option<OtherKeys>, Error> {
    if target.sort.is_some() {
        return Ok(None);
    }
    let bucket = client.find_bucket(&target.bucket).await?;
    let Some(bucket) = bucket.filter(|bucket| !bucket.is_strong()) else {
        return Ok(None);
    };
    let r = most_replicas.filter(|&most| most < bucket.r);
    let has_any = async |range: (Bound<&str>, Bound<&str>)| {
        let handle = client.bucket(&target.bucket);
        let scan = handle.scan_states(&target.key, bucket.kind).page_size(1);
        let mut scan = scan.range::<&str>(range);
        if let Some(r) = r {
            scan = scan.r(r);
        }
        match next_entry(&mut scan).await {
            Err(error) if error.kind() == ErrorKind::TooLarge => Ok(true),
            Err(error) if error.kind() == ErrorKind::Denied => Ok(false),
            first => first.map(|first| first.is_some()),
        }
    };
    if !has_any((Included(FIRST_SORT_KEY), Unbounded)).await? {
        return Ok(None);
    }
    let names = [&target.bucket, &target.key].map(|name| shell_word(name));
    let names = names.join(" ");
    Ok(Some(OtherKeys {
        has_key: has_any((Unbounded, Excluded(FIRST_SORT_KEY))).await?,
        advice: format!(
            "other keys remain under this partition key: `starling scan {names}` shows them, and \
             `starling delete-range {names}` deletes them all"
        ),
    }))
}

/// The smallest sort key that is not empty.
const FIRST_SORT_KEY: &str = "\0";
