//! Types and `with` modules whose stored form misleads.

use std::fmt;

use chrono::{DateTime, FixedOffset, SecondsFormat, Utc};
use rust_decimal::Decimal;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Status {
    Open,
    Closed,
    Waiting(u8),
}

#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Price {
    Fixed(Decimal),
}

#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Newtype<T>(pub T);

#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Transparent<T>(pub T);

#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Timestamp {
    pub seconds: i64,
    pub nanos: u32,
}

/// Is stored like `9.10`, as a version is, and has the name of a known type.
#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Time(pub u8, pub u8);

impl From<Time> for String {
    fn from(Time(hour, minute): Time) -> Self {
        format!("{hour}.{minute}")
    }
}

impl TryFrom<String> for Time {
    type Error = anyhow::Error;

    fn try_from(text: String) -> anyhow::Result<Self> {
        let (hour, minute) = text.split_once('.').unwrap_or_default();
        Ok(Self(hour.parse()?, minute.parse()?))
    }
}

/// Is stored and compared like the type of this name in `jiff`.
#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Zoned(pub DateTime<FixedOffset>);

impl From<Zoned> for String {
    fn from(Zoned(time): Zoned) -> Self {
        format!("{}[{}]", time.to_rfc3339(), time.offset())
    }
}

impl TryFrom<String> for Zoned {
    type Error = chrono::ParseError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.split('[').next().unwrap_or_default().parse().map(Self)
    }
}

/// The greatest priority has the least number.
#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(from = "u8", into = "u8")]
pub enum Priority {
    Low,
    High,
}

impl From<Priority> for u8 {
    fn from(priority: Priority) -> Self {
        if priority == Priority::High { 1 } else { 2 }
    }
}

impl From<u8> for Priority {
    fn from(number: u8) -> Self {
        if number == 1 { Self::High } else { Self::Low }
    }
}

pub fn write_nanoseconds<S: Serializer>(time: &DateTime<Utc>, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&time.to_rfc3339_opts(SecondsFormat::Nanos, false))
}

pub fn read_parsed<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: std::str::FromStr<Err: fmt::Display>,
{
    String::deserialize(from)?.parse().map_err(D::Error::custom)
}

/// Stores euros as cents.
pub mod cents {
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(euros: &f64, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_f64(euros * 100.0)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<f64, D::Error> {
        Ok(f64::deserialize(from)? / 100.0)
    }
}
