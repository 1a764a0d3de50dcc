//! Learns what a field stores: decodes a value into the document's struct, and encodes it again.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::super::content::content;
use super::super::encode::{Field, Fields, field_at};
use super::super::reading::{Reader, read, reader};
use super::class::{Class, KNOWN, NO_TIME, TIMES, has};
use super::probe::{Offer, Probe};
use super::value::{SearchValue, unquoted};
use crate::answers::MapState;
use wire::{Edit, IndexDefinition, Kind, Mutation};

/// The type of a program's documents.
#[derive(Clone, Copy)]
pub(crate) struct DocumentType {
    pub(super) probe: NewProbe,
    rewrite: Rewrite,
    pub(super) read: Reader,
}

type NewProbe = for<'a> fn(&'a [ByteBuf], usize, Option<Offer<'a>>) -> Probe<'a>;
/// Decodes a map, and encodes it again. Notes the names of its fields and their types.
type Rewrite = fn(&MapState, &RefCell<Vec<&'static str>>) -> Option<Fields>;

/// The type of one part of an index.
pub(super) struct FieldType<'a> {
    document: DocumentType,
    index: &'a IndexDefinition,
    part: usize,
    pub(super) shape: Probe<'a>,
}

/// A value as a field stores it.
pub(super) struct Stored {
    pub(super) bytes: Vec<u8>,
    /// The bytes without the quotes of a `Whole`.
    pub(super) text: Vec<u8>,
    /// A `with` module converts both ways, so the value in the struct may be any other one.
    pub(super) is_hidden: bool,
}

impl DocumentType {
    pub(crate) fn of<T: Serialize + DeserializeOwned>() -> Self {
        Self {
            probe: |path, field_length, offered| Probe::run::<T>(path, field_length, offered),
            rewrite: |map, names| {
                let (value, reading) = read::<T>(map).ok()?;
                content(&value, Some(names)).ok().and(Some(reading.fields))
            },
            read: reader::<T>(),
        }
    }

    /// Returns why no index can hold a field. A name that is no field may be that of an index.
    pub(crate) fn problem_of(self, name: &[ByteBuf]) -> Option<String> {
        let Probe {
            problem,
            is_unknown,
            ..
        } = (self.probe)(name, name.len(), None);
        problem.filter(|_| !is_unknown)
    }

    pub(crate) fn has_field(self, path: &[ByteBuf]) -> bool {
        !(self.probe)(path, path.len(), None).is_unknown
    }

    /// Returns `None` for a member that no type declares. Fails if no index can hold the field.
    pub(super) fn field<'a>(
        self,
        index: &'a IndexDefinition,
        part: usize,
        path: &'a [ByteBuf],
    ) -> Result<Option<FieldType<'a>>, String> {
        let mut shape = (self.probe)(path, index.field.names().len(), None);
        shape.problem.take().map_or(Ok(()), Err)?;
        let document = self;
        Ok((shape.depth == path.len()).then_some(FieldType {
            document,
            index,
            part,
            shape,
        }))
    }
}

impl FieldType<'_> {
    /// Returns the class, and the stored forms of the class's samples.
    pub(super) fn class(&self) -> (Class, Vec<Vec<u8>>) {
        let keeps = |class: Class, sample: &str| {
            let stored = self.stored(sample).ok()??;
            let is_same = class
                .order()
                .compare(&unquoted(sample), &stored.text)?
                .is_eq();
            (is_same && (class == Class::Time || !stored.is_hidden)).then_some(stored.bytes)
        };
        let known = KNOWN.iter().filter(|row| has(row.1, self.shape.read_as));
        for (class, _, samples) in known.copied().chain([(Class::Time, &[][..], TIMES)]) {
            let forms = Vec::from_iter(samples.iter().filter_map(|sample| keeps(class, sample)));
            let is_any_text =
                || matches!(self.stored(NO_TIME), Ok(Some(it)) if it.text == unquoted(NO_TIME));
            if !(forms.is_empty() || class == Class::Time && is_any_text()) {
                return (class, forms);
            }
        }
        (Class::Unordered, Vec::new())
    }

    /// Returns what a save stores for a value, or `None` if the save leaves the field out. Fails if
    /// the field cannot hold the value.
    pub(super) fn stored(&self, json: &str) -> Result<Option<Stored>, String> {
        self.offer(self.shape.path, json)?;
        let names = RefCell::default();
        let rewrite = || (self.document.rewrite)(&self.document_with(json)?, &names);
        let fields = catch_unwind(AssertUnwindSafe(rewrite)).ok().flatten();
        let bytes = match fields
            .as_ref()
            .map(|it| field_at(it, self.index.field.names()))
        {
            // No document can be made up, so the field is taken to write the form that it reads.
            None => Some(self.form_of(json)),
            Some(Some(Field::Register(leaf))) => {
                leaf.to_bytes().ok().and_then(|it| self.part_of(&it))
            }
            Some(Some(Field::Set(all))) => all.keys().next().and_then(|it| self.part_of(it)),
            Some(_) => None,
        };
        let is_own = |name: &str| {
            self.shape
                .path
                .last()
                .is_some_and(|it| it == name.as_bytes())
        };
        let writes = |pair: &[&str]| is_own(pair[0]) && pair[1].contains("__SerializeWith");
        let read_as = Class::of_type(self.shape.read_as);
        let is_hidden = self.has_with()
            && matches!(read_as, Class::Text | Class::Number)
            && (fields.is_none() || names.take().windows(2).any(writes));
        Ok(bytes.map(|bytes| {
            let text = if self.has_quotes() {
                unquoted(&bytes)
            } else {
                bytes.clone()
            };
            Stored {
                bytes,
                text,
                is_hidden,
            }
        }))
    }

    /// Returns the stored form of a value that the field writes as it reads it.
    pub(super) fn form_of(&self, json: &str) -> Vec<u8> {
        match self.has_quotes() {
            true => json.into(),
            false => unquoted(json),
        }
    }

    /// Returns the stored form of a value that `skip_serializing_if` leaves out of a save.
    pub(super) fn unconverted(&self, json: &str) -> Stored {
        Stored {
            bytes: self.form_of(json),
            text: unquoted(json),
            is_hidden: self.has_with(),
        }
    }

    /// Returns whether a value that a save leaves out is the default of a whole field. Under an
    /// alias, a save leaves out every value.
    pub(super) fn may_be_skipped(&self) -> bool {
        self.index.members().is_empty() && !self.document.has_alias(self.shape.path)
    }

    /// Identifies the variant that has this name, if any has.
    pub(super) fn variant_named(&self, name: &str) -> Option<u64> {
        let (path, field) = (self.shape.path, self.index.field.names());
        (self.document.probe)(path, field.len(), Some(Offer::Variant(name))).variant
    }

    fn has_quotes(&self) -> bool {
        self.shape.is_json && self.index.members().is_empty()
    }

    pub(super) fn has_with(&self) -> bool {
        self.shape.declared.contains("__DeserializeWith")
    }

    /// Returns whether a value has a type of the program or of a library that the field declares.
    pub(super) fn declares(&self, value: &SearchValue) -> bool {
        value.has_type(|name| name.contains("::") && self.shape.declared.contains(name))
    }

    /// Returns whether neither this member nor a member around it can be `None`.
    pub(super) fn is_required(&self) -> bool {
        let (path, field) = (self.shape.path, self.index.field.names());
        (field.len()..path.len()).all(|last| self.offer(&path[..=last], "null").is_err())
    }

    fn part_of(&self, register: &[u8]) -> Option<Vec<u8>> {
        self.index.parts(register)?.into_iter().nth(self.part)?.1
    }

    fn offer(&self, path: &[ByteBuf], json: &str) -> Result<(), String> {
        let field = self.index.field.names();
        let set = (self.shape.is_element && path == field).then(|| format!("[{json}]"));
        let offer = Offer::Json(set.as_deref().unwrap_or(json));
        let probe = (self.document.probe)(path, field.len(), Some(offer));
        probe.problem.map_or(Ok(()), Err)
    }

    /// Returns the least document in which this part has the value.
    fn document_with(&self, json: &str) -> Option<MapState> {
        let (path, field) = (self.shape.path, self.index.field.names());
        let mut json = json.to_owned();
        for depth in (field.len()..path.len()).rev() {
            let name = quoted(str::from_utf8(&path[depth]).ok()?);
            json = self.object(&path[..depth], vec![format!("{name}:{json}")])?;
        }
        let bytes = if self.shape.is_json {
            json.into()
        } else {
            unquoted(json)
        };
        let (kind, mutation) = match self.shape.is_element {
            true => (Kind::Set, Mutation::Add(vec![bytes.into()])),
            false => (Kind::Register, Mutation::Put(bytes.into())),
        };
        let (mut map, path) = (MapState::default(), field.to_vec());
        map.apply(&[Edit {
            path,
            kind,
            mutation,
        }]);
        Some(map)
    }

    /// Makes up the members that the struct at a path needs besides the given ones.
    fn object(&self, path: &[ByteBuf], mut members: Vec<String>) -> Option<String> {
        while members.len().max(path.len()) < MAX_MEMBERS {
            let json = format!("{{{}}}", members.join(","));
            let Err(problem) = self.offer(path, &json) else {
                return Some(json);
            };
            let (name, _) = problem.strip_prefix("missing field `")?.split_once('`')?;
            let path = [path, &[ByteBuf::from(name)]].concat();
            let shape = (self.document.probe)(&path, self.index.field.names().len(), None);
            let known = KNOWN.iter().filter(|row| has(row.1, shape.read_as));
            let samples = known.flat_map(|row| row.2).chain(FILLERS).chain(TIMES);
            let variants = shape.variants.iter().map(|variant| quoted(variant));
            let mut values = variants.chain(samples.map(|&json| json.to_owned()));
            let value = values.find(|json| self.offer(&path, json).is_ok());
            let value = value.or_else(|| self.object(&path, Vec::new()))?;
            members.push(format!("{}:{value}", quoted(name)));
        }
        None
    }
}

pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Values for the members of a type that is not [known](KNOWN). The last is a URL and an address.
#[rustfmt::skip]
const FILLERS: &[&str] = &["null", "[]", "1", r#""1.0.0""#, r#""10.0.0.1""#, r#""a:a@a.org""#];
const MAX_MEMBERS: usize = 64;
