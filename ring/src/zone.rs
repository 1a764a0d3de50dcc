//! Zones: failure domains, such as a rack or a data centre.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::region::Region;

/// The name of a zone: 1 to 64 of the characters `a-z`, `0-9`, `.`, `_` and `-`.
///
/// The owners of a partition are spread over as many zones as possible. A zone lies in a
/// [`Region`], and zones of the same name in two regions are different.
///
/// A zone is serialized as `region/zone`, or as the bare name in the default region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "ZoneRecord", into = "ZoneRecord")]
pub struct Zone {
    region: Region,
    name: String,
}

impl Zone {
    /// Creates the zone with this name, in the default region.
    ///
    /// # Errors
    /// When the name is empty, longer than 64 bytes, or contains other characters.
    pub fn new(name: impl Into<String>) -> Result<Self, InvalidZone> {
        let (region, name) = (Region::default(), name.into());
        check_name(&name)?;
        Ok(Self { region, name })
    }

    /// Returns the zone of the same name in another region.
    #[must_use]
    pub fn in_region(self, region: Region) -> Self {
        Self { region, ..self }
    }

    /// Returns the name, without that of the region.
    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// Returns the region.
    pub fn region(&self) -> &Region {
        &self.region
    }

    /// Returns `region/zone`, or the name alone in the default region.
    pub fn full_name(&self) -> String {
        if self.region.is_default() {
            self.name.clone()
        } else {
            format!("{}/{}", self.region, self.name)
        }
    }
}

/// The zone of nodes that do not set one.
impl Default for Zone {
    fn default() -> Self {
        Self {
            region: Region::default(),
            name: "zone-1".to_owned(),
        }
    }
}

/// The [full name](Zone::full_name).
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct ZoneRecord(String);

impl From<Zone> for ZoneRecord {
    fn from(zone: Zone) -> Self {
        Self(zone.full_name())
    }
}

impl TryFrom<ZoneRecord> for Zone {
    type Error = InvalidZone;

    fn try_from(ZoneRecord(text): ZoneRecord) -> Result<Self, Self::Error> {
        let parts = text.split_once('/').and_then(|(region, name)| {
            let region = Region::new(region).ok().filter(|it| !it.is_default())?;
            Some((region, name))
        });
        match parts {
            Some((region, name)) => Ok(Self::new(name)?.in_region(region)),
            None => Self::new(text),
        }
    }
}

impl TryFrom<String> for Zone {
    type Error = InvalidZone;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        Self::new(name)
    }
}

impl FromStr for Zone {
    type Err = InvalidZone;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::new(name)
    }
}

impl From<Zone> for String {
    fn from(zone: Zone) -> Self {
        zone.name
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

/// A text that is not the name of a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidZone {
    /// The text is empty or longer than 64 bytes.
    Length {
        /// The length of the name in bytes.
        bytes: usize,
    },
    /// The text contains a character that is not allowed.
    Character {
        /// The first such character.
        found: char,
    },
}

impl InvalidZone {
    /// Says what is wrong with the name of a zone or a region.
    pub(crate) fn describe(self, what: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Length { bytes } => write!(
                f,
                "a {what}'s name must have 1 to {MAX_BYTES} characters, this one has {bytes}"
            ),
            Self::Character { found } => write!(
                f,
                "a {what}'s name consists of a-z, 0-9, '.', '_' and '-'; found {found:?}"
            ),
        }
    }
}

impl fmt::Display for InvalidZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.describe("zone", f)
    }
}

impl std::error::Error for InvalidZone {}

/// Checks the name of a zone or a region.
pub(crate) fn check_name(name: &str) -> Result<(), InvalidZone> {
    let allowed = |c: &char| matches!(c, 'a'..='z' | '0'..='9' | '.' | '_' | '-');
    if name.is_empty() || name.len() > MAX_BYTES {
        Err(InvalidZone::Length { bytes: name.len() })
    } else if let Some(found) = name.chars().find(|c| !allowed(c)) {
        Err(InvalidZone::Character { found })
    } else {
        Ok(())
    }
}

const MAX_BYTES: usize = 64;

#[cfg(test)]
mod tests {
    use super::{InvalidZone, Zone};

    #[test]
    fn a_zone_name_is_short_and_plain() {
        assert_eq!(Zone::new("rack-1.dc_2").unwrap().as_str(), "rack-1.dc_2");
        assert_eq!(Zone::new(""), Err(InvalidZone::Length { bytes: 0 }));
        assert_eq!(
            Zone::new("z".repeat(65)),
            Err(InvalidZone::Length { bytes: 65 })
        );
        assert_eq!(
            Zone::new("Rack"),
            Err(InvalidZone::Character { found: 'R' })
        );
        assert_eq!(
            Zone::new("zürich"),
            Err(InvalidZone::Character { found: 'ü' })
        );
    }
}
