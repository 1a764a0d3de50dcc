//! Turns a record into a write: its key and its edits.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::Xxh3;

use super::document::DocumentSpec;
use super::doubt::{Doubt, Objection};
use super::header::RequiredFields;
use super::names::is_same_trimmed;
use super::number::{switch, whole_number, whole_number_of_table};
use super::record::Record;
use super::sort_keys::padded;
use super::source::ContentDigest;
use crate::exit::UsageError;
use crate::export::{COLUMNS, ExportRecord, parse_time};
use crate::text::shell_word;
use ring::ClusterId;
use starling::wire::{Edit, KEY_MEMBER, Mutation, SORT_MEMBER};
use starling::{BucketTtl, Durability, Key, Kind, MapState, Shape, check_document_size};

/// How records become writes.
#[derive(Debug, Clone)]
pub struct ImportPlan {
    /// The bucket to write to.
    pub bucket: String,
    /// The kind of the bucket.
    pub kind: Kind,
    /// How the key is made.
    pub key: KeySpec,
    /// Where the value, amount or element comes from.
    pub value: ValueSpec,
    /// Whether existing values are replaced.
    pub replaces: bool,
    /// Replicas that must acknowledge each write.
    pub w: Option<u8>,
    /// Durability of each write at each replica.
    pub durability: Option<Durability>,
    /// Time to live of the imported data.
    pub ttl: Option<Duration>,
    /// Whether the imported data never expires, whatever the default of the bucket.
    pub is_permanent: bool,
    /// How the data of the bucket expires.
    pub bucket_ttl: BucketTtl,
    /// Whether the bucket holds strong keys.
    pub is_strong: bool,
    /// The shape of the bucket's documents.
    pub shape: Option<Arc<Shape>>,
}

/// How the key of a record is made: a sequence of texts and fields, and a field for the sort key.
///
/// The debug output of this type and of [`ValueSpec`] is hashed into the progress file. If it
/// changes, an interrupted import cannot be continued.
#[derive(Clone, PartialEq, Eq)]
pub struct KeySpec {
    parts: Vec<TemplatePart>,
    pub(super) sort: Option<String>,
    /// The width to which numbers and the fractions of times are padded in the sort key.
    pub(super) sort_digits: Option<u8>,
}

impl fmt::Debug for KeySpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut spec = f.debug_struct("KeySpec");
        spec.field("parts", &self.parts).field("sort", &self.sort);
        if let Some(digits) = &self.sort_digits {
            spec.field("sort_digits", digits);
        }
        spec.finish()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum TemplatePart {
    Text(String),
    Field(String),
}

/// What part of a record is written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ValueSpec {
    /// The whole record, as the file has it.
    Record,
    /// One field.
    Field(String),
    /// The number 1.
    One,
    /// Everything, because the record is a line of an export.
    Exported,
    /// Every field, as a field of a document.
    Document(DocumentSpec),
}

impl KeySpec {
    /// Uses a field as the key.
    pub fn field(name: &str) -> Self {
        Self {
            parts: vec![TemplatePart::Field(name.to_owned())],
            sort: None,
            sort_digits: None,
        }
    }

    /// Sets the field with the sort key.
    pub(crate) fn sorted_by(self, sort: Option<String>, sort_digits: Option<u8>) -> Self {
        Self {
            sort,
            sort_digits,
            ..self
        }
    }

    /// Parses a template with `{fields}`; `{{` and `}}` stand for braces.
    pub(crate) fn template(template: &str) -> anyhow::Result<Self> {
        let wrong = |why: &str| UsageError(format!("--key-template {template}: {why}"));
        let mut parts = Vec::new();
        let mut text = String::new();
        let mut rest = template.chars().peekable();
        while let Some(c) = rest.next() {
            match c {
                '{' | '}' if rest.peek() == Some(&c) => text.extend(rest.next()),
                '{' => {
                    parts.push(TemplatePart::Text(std::mem::take(&mut text)));
                    let field: String = rest.by_ref().take_while(|c| *c != '}').collect();
                    parts.push(TemplatePart::Field(field));
                }
                '}' => bail!(wrong("a } has no matching {; write }} for a brace")),
                _ => text.push(c),
            }
        }
        parts.push(TemplatePart::Text(text));
        let named =
            |part: &TemplatePart| matches!(part, TemplatePart::Field(name) if !name.is_empty());
        if !parts.iter().any(named) {
            bail!(wrong(
                "it has no {field}, so all records would have the same key"
            ));
        }
        Ok(Self {
            parts,
            sort: None,
            sort_digits: None,
        })
    }

    pub(super) fn key(&self, record: &Record) -> Result<Key, String> {
        let mut key = String::new();
        for part in &self.parts {
            match part {
                TemplatePart::Text(text) => key.push_str(text),
                TemplatePart::Field(name) => key.push_str(&record.field(name)?),
            }
        }
        let sort = match self.sort.as_deref() {
            // An exported record has a sort key only if that is not empty.
            None | Some(SORT_MEMBER) if self.is_of_export() => {
                record.field(SORT_MEMBER).ok().map(Ok)
            }
            name => name.map(|name| record.field(name)),
        };
        if key.is_empty() {
            return Err("the key is empty".to_owned());
        }
        let sort = sort.transpose()?.unwrap_or_default();
        Ok(match self.sort_digits {
            Some(digits) => Key::new(key, padded(&sort, digits.into())),
            None => Key::new(key, &*sort),
        })
    }

    /// Whether the records are those of `export --records`.
    pub(super) fn is_of_export(&self) -> bool {
        matches!(&self.parts[..], [TemplatePart::Field(name)] if name == KEY_MEMBER)
    }

    /// Objects to an object in the key, where the user probably meant one of its values.
    pub(super) fn objection(&self, line: u64, record: &Record) -> Option<Objection> {
        let member_of = |name| Some((name, record.first_member_of(name)?));
        let (name, member) = self.fields().find_map(member_of)?;
        let cause = format!("the field {name} is an object, so the key would contain its JSON");
        let remedy = format!("name a member instead, such as {}", shell_word(&member));
        Some(Doubt::ObjectKeys.at(line, cause, remedy))
    }

    fn fields(&self) -> impl Iterator<Item = &str> {
        let parts = self.parts.iter().filter_map(|part| match part {
            TemplatePart::Text(_) => None,
            TemplatePart::Field(name) => Some(name.as_str()),
        });
        parts.chain(self.sort.as_deref())
    }
}

impl ImportPlan {
    /// Returns the fields that every record must have.
    pub(super) fn required_fields(&self) -> RequiredFields<'_> {
        let (value, all_columns) = match &self.value {
            ValueSpec::Exported => {
                return RequiredFields {
                    names: COLUMNS.to_vec(),
                    all_columns: false,
                };
            }
            ValueSpec::Record => (Vec::new(), true),
            ValueSpec::Document(document) => (document.names().collect(), true),
            ValueSpec::Field(name) => (vec![name.as_str()], false),
            ValueSpec::One => (Vec::new(), false),
        };
        RequiredFields {
            names: self.key.fields().chain(value).collect(),
            all_columns,
        }
    }

    /// Returns the write for a record, or what is wrong with the record.
    pub(super) fn convert(&self, record: &Record) -> Result<ExportRecord, String> {
        let key = self.key.key(record);
        let number = match record.json() {
            Some(_) => whole_number,
            None => whole_number_of_table,
        };
        let of_key = |text: &str| {
            mutation(self.kind, text, number).map(|change| vec![Edit::of_key(self.kind, change)])
        };
        let edits = match &self.value {
            ValueSpec::Exported => {
                let record = convert_exported(record, self.kind)?;
                if self.is_strong && record.is_sibling {
                    return Err("a strong key cannot have siblings".to_owned());
                }
                return Ok(record);
            }
            ValueSpec::Record => of_key(&record.text()),
            ValueSpec::Field(name) => of_key(&record.field(name)?),
            ValueSpec::One => of_key("1"),
            ValueSpec::Document(document) => document.edits(record, self.shape()),
        };
        let (key, mut edits) = (key?, edits?);
        edits.retain(|edit| !self.is_only_key(&edit.path));
        if self.document().is_some() {
            let size = check_document_size(&self.bucket, &key, &MapState::default(), &edits);
            size.map_err(|error| error.to_string())?;
        }
        Ok(ExportRecord {
            key,
            kind: self.kind,
            edits,
            expires_ms: None,
            is_sibling: false,
            key_expires_ms: None,
        })
    }

    pub(super) fn shape(&self) -> &Shape {
        self.shape.as_deref().unwrap_or(&Shape::Untyped)
    }

    /// Whether a member of an exported record has only carried the key, as the shape shows.
    fn is_only_key(&self, path: &[ByteBuf]) -> bool {
        let is_field =
            |name: &str| matches!(self.shape(), Shape::Struct(it) if it.contains_key(name));
        let is_it =
            |name: &str| matches!(path, [only] if only == name.as_bytes()) && !is_field(name);
        self.shape.is_some() && self.key.is_of_export() && (is_it(KEY_MEMBER) || is_it(SORT_MEMBER))
    }

    /// Whether the file may have keys that expire as a whole, which the bucket could not keep so.
    pub(super) fn may_lose_expiry(&self) -> bool {
        self.is_export() && !self.is_strong && self.bucket_ttl.key_expiry.is_none()
    }

    /// Whether the time to live would be refused, or would let the fields of a map expire one by
    /// one. A later write to one field would then leave a remnant for ever.
    pub(super) fn lacks_key_expiry(&self) -> bool {
        self.ttl.is_some() && !self.kind.takes_ttl() && self.bucket_ttl.key_expiry.is_none()
    }

    /// Whether the records are the lines of an export.
    pub(super) fn is_export(&self) -> bool {
        self.value == ValueSpec::Exported
    }

    /// Whether the bucket's default time to live must not apply. An export has its own times.
    pub(super) fn ignores_default_ttl(&self) -> bool {
        self.is_permanent || self.is_export()
    }

    /// Whether a record overwrites or contradicts an earlier one with its key, where others add up.
    pub(super) fn needs_own_key(&self) -> bool {
        match self.kind {
            Kind::Value | Kind::Register => true,
            Kind::Map => !self.is_export(),
            Kind::Flag | Kind::DisableFlag => self.value != ValueSpec::One,
            Kind::Counter
            | Kind::BoundedCounter
            | Kind::List
            | Kind::Set
            | Kind::Max
            | Kind::Min
            | Kind::GrowSet
            | Kind::RemoveSet
            | Kind::Sketch => false,
        }
    }

    /// Whether a new import of this write would add to the first one, instead of changing nothing.
    pub(super) fn counts_again(&self, write: &ExportRecord) -> bool {
        let adds = |edit: &Edit| match edit.kind {
            Kind::Value => self.kind == Kind::Map || (self.has_siblings() && !self.replaces),
            kind => matches!(kind, Kind::Counter | Kind::BoundedCounter | Kind::List),
        };
        self.document().is_none() && write.edits.iter().any(adds)
    }

    /// Whether the cells of this column must be whole numbers.
    pub(super) fn needs_whole_number(&self, heading: &str) -> bool {
        let counts = [Kind::Counter, Kind::BoundedCounter, Kind::Max, Kind::Min];
        match &self.value {
            ValueSpec::Field(name) => counts.contains(&self.kind) && is_same_trimmed(name, heading),
            ValueSpec::Document(document) => document.is_counter(heading),
            ValueSpec::Record | ValueSpec::One | ValueSpec::Exported => false,
        }
    }

    /// Whether the records of one key must be written in the order of the file.
    pub(super) fn is_ordered(&self) -> bool {
        self.is_export() || self.needs_own_key()
    }

    /// Returns how records become documents, if they do.
    pub(super) fn document(&self) -> Option<&DocumentSpec> {
        if let ValueSpec::Document(document) = &self.value {
            Some(document)
        } else {
            None
        }
    }

    /// Whether a record counts twice if it is written again after the cluster has forgotten its
    /// operation id.
    pub(super) fn is_additive(&self) -> bool {
        match self.kind {
            Kind::Counter | Kind::BoundedCounter | Kind::List | Kind::Map => true,
            Kind::Value
            | Kind::Set
            | Kind::Register
            | Kind::Max
            | Kind::Min
            | Kind::Flag
            | Kind::DisableFlag
            | Kind::GrowSet
            | Kind::RemoveSet
            | Kind::Sketch => false,
        }
    }

    /// Whether a resumed import must tell the cluster how long ago a record may have been sent. A
    /// value that is written again too late would become its own sibling.
    pub(super) fn depends_on_age(&self) -> bool {
        self.is_additive() || self.has_siblings()
    }

    /// Whether the keys of the bucket keep concurrent values side by side.
    pub(super) fn has_siblings(&self) -> bool {
        self.kind == Kind::Value && !self.is_strong
    }

    /// Identifies plan, file and cluster, so that a progress file continues only its own import.
    pub(super) fn fingerprint(&self, digest: ContentDigest, cluster: ClusterId) -> (u64, u64) {
        let mut hasher = Xxh3::new();
        hasher.update(&digest.to_be_bytes());
        let bucket = (ID_VERSION, cluster, &self.bucket);
        let source = (self.kind, &self.key, &self.value);
        hasher.update(format!("{bucket:?} {source:?}").as_bytes());
        let hash = hasher.digest128();
        let low = u64::try_from(hash & u128::from(u64::MAX)).unwrap_or(0);
        (u64::try_from(hash >> 64).unwrap_or(0), low)
    }
}

/// Parses a whole number.
type ParseNumber = fn(&str) -> Result<i64, String>;

/// Returns the mutation that writes a text into a key of this kind.
fn mutation(kind: Kind, text: &str, number: ParseNumber) -> Result<Mutation, String> {
    let bytes = || ByteBuf::from(text.as_bytes());
    Ok(match kind {
        Kind::Counter | Kind::BoundedCounter => Mutation::Increment(number(text)?),
        Kind::Max | Kind::Min => Mutation::Offer(number(text)?),
        Kind::Set | Kind::GrowSet | Kind::RemoveSet | Kind::Sketch => Mutation::Add(vec![bytes()]),
        Kind::Flag | Kind::DisableFlag => Mutation::Switch(switch(text)?),
        Kind::Value | Kind::Register => Mutation::Put(bytes()),
        Kind::List => Mutation::insert(vec![bytes()]),
        Kind::Map => return Err("a map does not fit in one column".to_owned()),
    })
}

/// Converts a line of an export. Its kind must be that of the bucket.
fn convert_exported(record: &Record, kind: Kind) -> Result<ExportRecord, String> {
    let converted = match record.json() {
        Some(line) => ExportRecord::from_json(line)?,
        None => {
            let cell = |name| record.field(name).map(String::from);
            let [key, sort, own_kind, value, expires] = COLUMNS.map(cell);
            let own_kind = own_kind?
                .parse::<Kind>()
                .map_err(|error| format!("{error}"))?;
            let expires = Some(expires?).filter(|text| !text.is_empty());
            ExportRecord {
                key: Key::new(key?, sort?),
                kind: own_kind,
                edits: vec![Edit::of_key(
                    own_kind,
                    mutation(own_kind, &value?, whole_number)?,
                )],
                expires_ms: expires.as_deref().map(parse_time).transpose()?,
                is_sibling: false,
                key_expires_ms: None,
            }
        }
    };
    if converted.kind != kind {
        let own_kind = converted.kind;
        return Err(format!(
            "the line is of kind {own_kind}, but the bucket has kind {kind}"
        ));
    }
    Ok(converted)
}

/// Version of the fingerprint.
const ID_VERSION: u8 = 2;

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::{
        ClusterId, Edit, ExportRecord, ImportPlan, Key, KeySpec, Kind, Mutation, Record, ValueSpec,
    };

    fn record(text: &str) -> Record {
        Record::from_json(text).unwrap()
    }

    fn plan(kind: Kind, template: &str, value: ValueSpec) -> ImportPlan {
        ImportPlan {
            bucket: "b".to_owned(),
            kind,
            key: KeySpec::template(template).unwrap(),
            value,
            replaces: false,
            w: None,
            durability: None,
            ttl: None,
            is_permanent: false,
            bucket_ttl: starling::BucketTtl::default(),
            is_strong: false,
            shape: None,
        }
    }

    fn mutation(record: &ExportRecord) -> Mutation {
        let [Edit { mutation, .. }] = &record.edits[..] else {
            panic!("{record:?}");
        };
        mutation.clone()
    }

    #[test]
    fn a_template_names_fields() {
        let mut plan = plan(Kind::Value, "{{{name}:{arch}}}", ValueSpec::Record);
        let text = r#"{"name":"bash","arch":"amd64","size":7}"#;
        let write = plan.convert(&record(text)).unwrap();
        assert_eq!(write.key, Key::from("{bash:amd64}"));
        assert_eq!(mutation(&write), Mutation::Put(ByteBuf::from(text)));
        let missing = plan.convert(&record(r#"{"name":"bash"}"#));
        assert!(missing.unwrap_err().contains("arch"));
        assert!(KeySpec::template("all").is_err());
        assert!(KeySpec::template("{a}}").is_err());
        plan.key = plan.key.sorted_by(Some("size".to_owned()), None);
        let key = plan.convert(&record(text)).unwrap().key;
        assert_eq!(key, Key::new("{bash:amd64}", "7"));
        assert_eq!(plan.required_fields().names, ["name", "arch", "size"]);
    }

    #[test]
    fn an_amount_must_be_a_whole_number() {
        let plan = plan(Kind::Counter, "{name}", ValueSpec::Field("size".to_owned()));
        let convert =
            |size: &str| plan.convert(&record(&format!(r#"{{"name":"bash","size":{size}}}"#)));
        assert_eq!(
            mutation(&convert("\"-7\"").unwrap()),
            Mutation::Increment(-7)
        );
        assert_eq!(mutation(&convert("12.0").unwrap()), Mutation::Increment(12));
        assert!(convert("1.5").unwrap_err().contains("not a 64-bit integer"));
    }

    #[test]
    fn every_kind_gets_its_own_mutation() {
        let record = record(r#"{"k":"a","text":"Ada","number":7,"flag":true,"off":"OFF"}"#);
        let ada = || ByteBuf::from("Ada");
        for (kind, name, expected) in [
            (Kind::Register, "text", Some(Mutation::Put(ada()))),
            (Kind::Max, "number", Some(Mutation::Offer(7))),
            (Kind::Min, "text", None),
            (Kind::BoundedCounter, "number", Some(Mutation::Increment(7))),
            (Kind::GrowSet, "text", Some(Mutation::Add(vec![ada()]))),
            (Kind::Flag, "flag", Some(Mutation::Switch(true))),
            (Kind::DisableFlag, "off", Some(Mutation::Switch(false))),
            (Kind::Flag, "text", None),
            (Kind::Sketch, "text", Some(Mutation::Add(vec![ada()]))),
        ] {
            let plan = plan(kind, "{k}", ValueSpec::Field(name.to_owned()));
            assert_eq!(
                plan.convert(&record).ok().as_ref().map(mutation),
                expected,
                "{kind} of {name}"
            );
        }
    }

    #[test]
    fn fingerprints_differ_between_plans_files_and_clusters() {
        let one = plan(Kind::Counter, "{name}", ValueSpec::One);
        let mut other = one.clone();
        other.bucket = "c".to_owned();
        let ids = |plan: &ImportPlan, digest, cluster| plan.fingerprint(digest, ClusterId(cluster));
        assert_eq!(ids(&one, 1, 1), ids(&one.clone(), 1, 1));
        assert_ne!(ids(&one, 1, 1), ids(&one, 2, 1));
        assert_ne!(ids(&one, 1, 1), ids(&one, 1, 2));
        assert_ne!(ids(&one, 1, 1), ids(&other, 1, 1));
    }
}
