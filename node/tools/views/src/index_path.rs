//! The field or the name of an index, as people write it.
//!
//! The text means the same field as a [heading](crate::column) does in an import. An existing index
//! stays within reach under its printed [`FieldPath`], although that may read otherwise.

use std::str::FromStr;

use crate::column::path_of;
use starling::wire::{BadFieldPath, FieldPath};
use starling::{Client, Error};

/// A text that names a field or an index.
#[derive(Debug, Clone)]
pub struct IndexPath {
    heading: FieldPath,
    /// The text as a [`FieldPath`], if that is another field.
    strict: Option<FieldPath>,
}

impl FromStr for IndexPath {
    type Err = BadFieldPath;

    fn from_str(text: &str) -> Result<Self, BadFieldPath> {
        let strict = text.parse::<FieldPath>();
        let names = path_of(text.trim_matches(' ')).into_iter();
        let heading = FieldPath::try_from(Vec::from_iter(names.map(|it| it.into_bytes().into())));
        // Only an escape such as `\x00` can name a field that is not text.
        let mut escaped = text.split('\\').skip(1);
        let has_escapes = escaped.any(|rest| !rest.starts_with(['.', '&']));
        Ok(match heading {
            Ok(heading) if !(has_escapes && strict.is_ok()) => Self {
                strict: strict.ok().filter(|strict| *strict != heading),
                heading,
            },
            _ => Self {
                heading: strict?,
                strict: None,
            },
        })
    }
}

impl IndexPath {
    /// Returns the path in a bucket. Only a text with two readings costs a request.
    pub async fn resolve(&self, client: &Client, bucket: &str) -> Result<FieldPath, Error> {
        let Some(strict) = &self.strict else {
            return Ok(self.heading.clone());
        };
        let indexes = client.indexes(bucket).await?;
        let is_used = |path: &FieldPath| {
            let mut indexes = indexes.iter();
            indexes.any(|index| index.name == *path || index.field == *path)
        };
        Ok(match is_used(strict) && !is_used(&self.heading) {
            true => strict.clone(),
            false => self.heading.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::IndexPath;

    #[test]
    fn a_text_names_the_field_of_its_heading_unless_it_has_escapes() {
        for (text, printed, has_two_readings) in [
            ("address.city", "address.city", false),
            ("Net wt. kg", r"Net wt\. kg", true),
            (r"Net wt\. kg", r"Net wt\. kg", false),
            ("No.", r"No\.", false),
            (r"a (b)\&.c", "a (b).c", true),
            (r"\x00.a", r"\x00.a", false),
        ] {
            let path: IndexPath = text.parse().unwrap();
            assert_eq!(path.heading.to_string(), printed);
            assert_eq!(path.strict.is_some(), has_two_readings, "{text}");
        }
        assert!("".parse::<IndexPath>().is_err());
    }
}
