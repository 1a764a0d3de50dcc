//! Regions: groups of nodes between which the network is slow, or may be cut.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::zone::{InvalidZone, check_name};

/// The most regions that own data in one cluster.
pub const MAX_REGIONS: usize = 5;

/// The name of a region. It has the form of a [`Zone`](crate::Zone)'s name.
///
/// Each region holds n copies of every key. Nodes that name no region are in the one called
/// `default`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Region(Option<String>);

impl Region {
    /// The region of the nodes that name none.
    pub const DEFAULT: Self = Self(None);

    /// Creates the region with this name.
    ///
    /// # Errors
    /// When the name is empty, longer than 64 bytes, or contains other characters.
    pub fn new(name: impl Into<String>) -> Result<Self, InvalidRegion> {
        let name = name.into();
        check_name(&name).map_err(InvalidRegion)?;
        Ok(Self(Some(name).filter(|name| name != DEFAULT_NAME)))
    }

    /// Returns the name.
    pub fn as_str(&self) -> &str {
        self.0.as_deref().unwrap_or(DEFAULT_NAME)
    }

    /// Returns whether this is the region of nodes without a configured region.
    pub fn is_default(&self) -> bool {
        self.0.is_none()
    }
}

impl TryFrom<String> for Region {
    type Error = InvalidRegion;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        Self::new(name)
    }
}

impl FromStr for Region {
    type Err = InvalidRegion;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::new(name)
    }
}

impl From<Region> for String {
    fn from(region: Region) -> Self {
        region.as_str().to_owned()
    }
}

impl fmt::Display for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

/// A text that is not the name of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidRegion(InvalidZone);

impl fmt::Display for InvalidRegion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.describe("region", f)
    }
}

impl std::error::Error for InvalidRegion {}

const DEFAULT_NAME: &str = "default";
