//! Sizes, times and counts in the configuration, in readable units: `"64MiB"`, `"30s"`.

use std::fmt;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::thread::available_parallelism;
use std::time::Duration;

use serde::de::{DeserializeOwned, Error, IntoDeserializer};
use serde::{Deserialize, Deserializer, Serialize};

use protocol::shards::MAX_SHARDS;

/// A number of bytes, written as `"64MiB"` or `"500kB"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Size(u64);

impl Size {
    /// Written as `"auto"`, which only `storage.cache` takes: the node chooses it at its start.
    pub const AUTO: Self = Self(u64::MAX);

    /// Returns a size of `count` mebibytes.
    pub const fn mebibytes(count: u32) -> Self {
        Self((count as u64) << 20)
    }

    /// Returns the number of bytes, limited to what an address can hold.
    pub fn bytes(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

impl TryFrom<String> for Size {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match text.parse::<bytesize::ByteSize>() {
            Ok(size) => Ok(Self(size.as_u64())),
            Err(_) => Err(format!("`{text}` is not a size such as \"64MiB\"")),
        }
    }
}

impl From<Size> for String {
    fn from(size: Size) -> Self {
        size.to_string()
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            _ if *self == Self::AUTO => f.write_str("auto"),
            bytes if bytes % (1 << 20) == 0 => write!(f, "{}MiB", bytes >> 20),
            bytes => write!(f, "{bytes}B"),
        }
    }
}

/// A part of a disk, written as `"10%"` or as a size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum DiskShare {
    /// So many hundredths of its size, 1 to 100.
    Percent(u8),
    /// A fixed size, at least 1 MiB.
    Size(Size),
}

impl DiskShare {
    /// Returns the bytes on a disk that has `total` of them.
    pub fn of(self, total: u64) -> u64 {
        match self {
            Self::Percent(percent) => total / 100 * u64::from(percent),
            Self::Size(size) => size.0,
        }
    }
}

impl TryFrom<String> for DiskShare {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let share = match text.strip_suffix('%') {
            Some(number) => {
                let percent = number.trim_end().parse().ok();
                percent
                    .filter(|percent| (1..=100).contains(percent))
                    .map(Self::Percent)
            }
            None => {
                let size = Size::try_from(text.clone()).ok();
                size.filter(|size| *size >= Size::mebibytes(1))
                    .map(Self::Size)
            }
        };
        share.ok_or_else(|| {
            format!("`{text}` is neither \"1%\" to \"100%\" nor a size of at least \"1MiB\"")
        })
    }
}

impl From<DiskShare> for String {
    fn from(share: DiskShare) -> Self {
        match share {
            DiskShare::Percent(percent) => format!("{percent}%"),
            DiskShare::Size(size) => size.to_string(),
        }
    }
}

/// Parses a size, or `auto`.
pub(super) fn size_or_auto<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Size, D::Error> {
    match String::deserialize(deserializer)? {
        text if text == "auto" => Ok(Size::AUTO),
        text => {
            Size::try_from(text).map_err(|error| D::Error::custom(format!("{error}, or \"auto\"")))
        }
    }
}

/// Parses a path. Refuses one that starts with `~`, which would create a directory of that name.
pub(super) fn path<'de, D: Deserializer<'de>>(source: D) -> Result<PathBuf, D::Error> {
    let text = String::deserialize(source)?;
    if text.starts_with('~') {
        return Err(D::Error::custom(format!(
            "`{text}` starts with `~`, which only a shell expands: write the full path"
        )));
    }
    Ok(text.into())
}

/// Parses the name of a zone alone. Its region has a key of its own.
pub(super) fn zone<'de, D: Deserializer<'de>>(source: D) -> Result<ring::Zone, D::Error> {
    ring::Zone::new(String::deserialize(source)?).map_err(D::Error::custom)
}

/// How many rows one operation may change: 1 to 100,000.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct RowCount(u32);

impl RowCount {
    /// The default limit.
    pub const DEFAULT: Self = Self(10_000);

    /// Returns the number of rows.
    pub fn get(self) -> u32 {
        self.0
    }
}

impl TryFrom<u32> for RowCount {
    type Error = String;

    fn try_from(rows: u32) -> Result<Self, Self::Error> {
        match rows {
            1..=MAX_ROWS => Ok(Self(rows)),
            _ => Err(format!("{rows} is not between 1 and {MAX_ROWS} rows")),
        }
    }
}

impl From<RowCount> for u32 {
    fn from(rows: RowCount) -> Self {
        rows.0
    }
}

/// Reads a number that is valid as a `T`.
pub(super) fn checked<'de, D, T>(deserializer: D) -> Result<u8, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Into<u8>,
{
    T::deserialize(deserializer).map(Into::into)
}

/// Reads one of several words, in upper or lower case.
pub(super) fn any_case<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned,
{
    let word = String::deserialize(deserializer)?.to_ascii_lowercase();
    T::deserialize(word.into_deserializer())
}

/// Reads the URL of an HTTP server, or nothing.
pub(super) fn url<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?;
    let is_http = |url: reqwest::Url| ["http", "https"].contains(&url.scheme());
    if text.is_empty() || text.parse().is_ok_and(is_http) {
        return Ok(text);
    }
    Err(Error::custom(
        "expected a URL such as \"http://localhost:4318\"",
    ))
}

/// Keeps the events of one operation below [`MAX_SPAN`](protocol::event::MAX_SPAN).
const MAX_ROWS: u32 = 100_000;

/// The number of shards of a node: 1 to 64, or 0 for as many as suit the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct ShardCount(u32);

impl ShardCount {
    /// As many as suit the machine, which is the default.
    pub const AUTO: Self = Self(0);
    /// A single shard.
    pub const ONE: Self = Self(1);

    /// Returns the number of shards.
    pub fn get(self) -> usize {
        // A node must not get another answer when the quota of its container changes.
        static CORES: LazyLock<usize> =
            LazyLock::new(|| available_parallelism().map_or(1, usize::from));
        self.with_cores(*CORES)
    }

    /// Each shard has two busy threads. All share one socket and one write-ahead log, so more than
    /// four are left to an operator who has measured them.
    pub(super) fn with_cores(self, cores: usize) -> usize {
        match self {
            Self::AUTO => (cores / 2).clamp(1, 4),
            Self(count) => usize::try_from(count).unwrap_or(1),
        }
    }
}

impl TryFrom<u32> for ShardCount {
    type Error = String;

    fn try_from(shards: u32) -> Result<Self, Self::Error> {
        let count = Self(shards);
        if (1..=MAX_SHARDS).contains(&count.get()) {
            Ok(count)
        } else {
            Err(format!("{shards} is more than {MAX_SHARDS} shards"))
        }
    }
}

impl From<ShardCount> for u32 {
    fn from(shards: ShardCount) -> Self {
        shards.0
    }
}

/// A length of time, written as `"30s"` or `"1h30m"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TimeSpan(Duration);

impl TimeSpan {
    /// Returns a time span of `count` seconds.
    pub const fn seconds(count: u64) -> Self {
        Self(Duration::from_secs(count))
    }

    /// Returns a time span of `count` milliseconds.
    pub const fn of_milliseconds(count: u64) -> Self {
        Self(Duration::from_millis(count))
    }

    /// Returns the time span as a [`Duration`].
    pub const fn duration(self) -> Duration {
        self.0
    }

    /// Returns the time span in milliseconds.
    pub fn milliseconds(self) -> u64 {
        u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX)
    }
}

impl TryFrom<String> for TimeSpan {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let duration = wire::parse_duration(&text);
        duration.map(Self).map_err(|error| error.to_string())
    }
}

impl From<TimeSpan> for String {
    fn from(span: TimeSpan) -> Self {
        span.to_string()
    }
}

impl fmt::Display for TimeSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        wire::format_duration(self.0).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::{Size, TimeSpan};

    #[test]
    fn readable_units_are_parsed() {
        let size = |text: &str| Size::try_from(text.to_owned());
        assert_eq!(size("64MiB"), Ok(Size::mebibytes(64)));
        assert_eq!(size("1000").map(Size::bytes), Ok(1000));
        assert!(size("many").is_err());
        let span = |text: &str| TimeSpan::try_from(text.to_owned());
        assert_eq!(span("15m"), Ok(TimeSpan::seconds(900)));
        assert_eq!(span("250ms").map(TimeSpan::milliseconds), Ok(250));
        assert!(span("soon").is_err());
        let ambiguous = span("15M").expect_err("minutes or months");
        assert!(ambiguous.contains("15months"), "{ambiguous}");
    }

    #[test]
    fn formatted_values_can_be_parsed_again() {
        for size in [Size::mebibytes(3), Size(1234)] {
            assert_eq!(Size::try_from(size.to_string()), Ok(size));
        }
        let span = TimeSpan::seconds(5400);
        assert_eq!(span.to_string(), "1h30m");
        assert_eq!(TimeSpan::try_from(span.to_string()), Ok(span));
    }
}
