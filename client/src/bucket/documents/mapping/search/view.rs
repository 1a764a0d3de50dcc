//! The values that a type shows in one field of a document. They differ from the stored ones if the
//! document lacks the field, or has it under an alias.

use std::borrow::Cow;

use serde_bytes::ByteBuf;

use super::super::encode::{Field, Fields, field_at};
use super::super::mismatch::{Mismatch, NO_DEFAULT, dotted};
use super::Criterion;
use super::field_type::{DocumentType, quoted};
use super::probe::Offer;
use crate::answers::{FieldState, MapState};
use wire::{FieldPath, IndexDefinition, IndexedValue, Kind, State, ValueOrder};

/// One field, as a type or as a raw map shows it.
#[derive(Clone)]
pub(crate) struct FieldView {
    pub(crate) field: FieldPath,
    document: Option<DocumentType>,
    pub(crate) has_alias: bool,
    /// For each name of the path: whether that field can be `None`, or is an entry of a map.
    is_optional: Vec<bool>,
    /// The default, if a save leaves that value out.
    skipped: Option<Vec<u8>>,
    pub(crate) defaults: Defaults,
}

/// The values of the documents that lack a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Defaults {
    None,
    /// This value, or none.
    One(Vec<u8>),
    /// Only a read can tell, because of an alias, or because the default is generated.
    Any,
}

impl FieldView {
    /// Fails if the type cannot tell which of the lacking documents meet the criterion.
    pub(crate) fn new(
        document: Option<DocumentType>,
        field: &FieldPath,
        criterion: Option<&Criterion>,
    ) -> Result<Self, String> {
        let mut view = Self {
            field: field.clone(),
            document,
            has_alias: false,
            is_optional: Vec::new(),
            skipped: None,
            defaults: Defaults::None,
        };
        if let Some(document) = document {
            let learnt = view.learn(document, criterion);
            learnt.map_err(|problem| format!("field `{}` {problem}", dotted(field.names())))?;
        }
        Ok(view)
    }

    /// Returns the values of the field in their stored form.
    pub(crate) fn values<'a>(&self, document: &'a State) -> Vec<Cow<'a, [u8]>> {
        let stored = document.values_at(self.field.names());
        if self.document.is_none() || !(self.has_alias || stored.is_empty()) {
            return stored;
        }
        let map = MapState::try_from(document.clone()).unwrap_or_default();
        match (self.shown_in(&map), &self.defaults) {
            (Ok(shown), _) if !shown.is_empty() => shown.into_iter().map(Cow::Owned).collect(),
            // The document is unreadable, which is an error only if it is a hit.
            (Err(_), Defaults::One(default)) => vec![default.clone().into()],
            _ => stored,
        }
    }

    /// Returns whether even a new document can lack the field, and still have a value there.
    pub(crate) fn is_default_skipped(&self) -> bool {
        self.skipped.is_some()
    }

    fn learn(&mut self, document: DocumentType, criterion: Option<&Criterion>) -> Result<(), &str> {
        let path = self.field.names();
        let is_optional = |length| {
            let probe = (document.probe)(&path[..length], length, Some(Offer::Json("null")));
            probe.names.is_empty() || probe.problem.is_none()
        };
        self.is_optional = (1..=path.len()).map(is_optional).collect();
        self.has_alias = document.has_alias(path);
        if let Some(Criterion::Missing) = criterion {
            let shape = (document.probe)(path, path.len(), None);
            let is_null = shape.is_json && !shape.declared.starts_with("core::option::Option");
            if !self.is_optional.contains(&true) || (is_null && self.is_optional[path.len() - 1]) {
                return Err(NEVER_LACKING);
            }
        }
        let innermost = (document.read)(&MapState::with_empty_map(self.field.split().0));
        if innermost.is_ok_and(|reading| self.is_skipped(&reading.fields)) && !self.has_alias {
            self.skipped = self.skipped_default(document, criterion)?;
        }
        self.defaults = self.defaults();
        Ok(())
    }

    /// Returns the default that a save leaves out. No serialiser sees that value, so the likely
    /// values are tried, and those of the criterion.
    fn skipped_default(
        &self,
        document: DocumentType,
        criterion: Option<&Criterion>,
    ) -> Result<Option<Vec<u8>>, &'static str> {
        let path = self.field.names();
        let text = IndexedValue::Whole(ValueOrder::Text);
        let index = IndexDefinition::new(None, self.field.clone(), text);
        let field = match (document.probe)(path, path.len(), None).kind {
            Some(Kind::Counter) => return Ok(Some(b"0".into())),
            Some(Kind::Flag | Kind::DisableFlag) => return Ok(Some(b"false".into())),
            _ => document.field(&index, 0, path).ok().flatten(),
        };
        let Some(field) = field.filter(|field| !field.shape.is_element) else {
            return Ok(None);
        };
        let given = criterion.into_iter().flat_map(Criterion::values);
        let variants = field.shape.variants.iter().map(|name| quoted(name));
        let mut tried = (LIKELY_DEFAULTS
            .map(str::to_owned)
            .into_iter()
            .chain(variants))
        .chain(given.map(|value| value.json.clone()));
        match tried.find(|json| matches!(field.stored(json), Ok(None))) {
            Some(json) => Ok(Some(field.form_of(&json))),
            // The sought value is stored, so it is not the default.
            None if matches!(criterion, Some(Criterion::Equal(_))) => Ok(None),
            None => Err(UNKNOWN_DEFAULT),
        }
    }

    fn defaults(&self) -> Defaults {
        let path = self.field.names();
        let mut all = Vec::new();
        // The default depends on which of the maps around the field exist. A second read shows
        // whether the default is generated.
        for depth in (0..path.len()).flat_map(|depth| [depth; 2]) {
            match self.shown_in(&MapState::with_empty_map(&path[..depth])) {
                Ok(values) => all.extend(values),
                Err(error) if error.reason == NO_DEFAULT && path.starts_with(&error.path) => {}
                Err(_) => return Defaults::Any,
            }
        }
        all.dedup();
        match all.pop() {
            _ if self.has_alias || !all.is_empty() => Defaults::Any,
            Some(default) => Defaults::One(default),
            None => Defaults::None,
        }
    }

    fn shown_in(&self, map: &MapState) -> Result<Vec<Vec<u8>>, Mismatch> {
        let (Some(document), path) = (self.document, self.field.names()) else {
            return Ok(Vec::new());
        };
        let reading = (document.read)(map)?;
        // A variant keeps the name under which it is stored, and so its position in an index.
        let merged = reading.renamed_or(map).at(path, Kind::Register);
        Ok(match (merged, field_at(&reading.fields, path)) {
            (Some(FieldState::Register(Some(value))), _) => vec![value.to_vec()],
            (_, Some(Field::Register(value))) => vec![value.to_bytes()?],
            (_, Some(Field::Set(elements))) => elements.keys().cloned().collect(),
            (_, Some(Field::Counter(number) | Field::Extreme(_, number))) => {
                vec![number.to_string().into()]
            }
            (_, Some(Field::Flag(_, is_on))) => vec![is_on.to_string().into()],
            _ => Vec::from_iter(
                self.skipped
                    .clone()
                    .filter(|_| self.is_skipped(&reading.fields)),
            ),
        })
    }

    /// Returns whether a struct has the field, although its encoding lacks that field.
    fn is_skipped(&self, fields: &Fields) -> bool {
        let path: &[ByteBuf] = self.field.names();
        let absent = (0..path.len()).find(|&last| field_at(fields, &path[..=last]).is_none());
        absent.is_some_and(|first| !self.is_optional[first..].contains(&true))
    }
}

const LIKELY_DEFAULTS: [&str; 7] = ["0", "\"\"", "false", "true", "1", "[]", "{}"];
const NEVER_LACKING: &str = "is never stored as `None`; search for a value, or make the field an \
    `Option` outside of any `Whole`";
const UNKNOWN_DEFAULT: &str = "has a default that `skip_serializing_if` hides, so the documents \
    without the field cannot be compared; remove that attribute, or search with `eq`";
