//! Documents as plain records: objects whose members are the fields, without their kinds.

use axum::http::StatusCode;
use serde::Serialize;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{AdditionalProperties, ObjectBuilder, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::problem::Problem;
use starling::{Key, MapState, State};
use views::record::{PlainRecord, RecordForm};

/// A document as the body of an answer.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct Record(PlainRecord);

/// Returns the form that the parameters `json_fields` and `no_key` ask for.
pub(super) fn form(json_fields: Option<&str>, no_key: Option<bool>) -> Result<RecordForm, Problem> {
    let fields: Vec<String> = match json_fields.unwrap_or_default() {
        json if json.starts_with('[') => serde_json::from_str(json).map_err(|error| {
            Problem::bad_request(format_args!("json_fields is no array of strings: {error}"))
        })?,
        list => list.split(',').map(str::to_owned).collect(),
    };
    Ok(RecordForm::new(&fields, no_key != Some(true)))
}

impl Record {
    /// Converts a document. An empty map is a document that does not exist.
    pub(super) fn new(form: &RecordForm, key: &Key, state: State) -> Result<Self, Problem> {
        let Ok(document) = MapState::try_from(state) else {
            let detail = "only a map has a record: read this key without /record";
            return Err(Problem::new(StatusCode::CONFLICT, "wrong_kind", detail));
        };
        if document.is_empty() {
            let detail = "the document does not exist";
            return Err(Problem::new(StatusCode::NOT_FOUND, "not_found", detail));
        }
        form.record(key, &document).map(Self).map_err(|why| {
            let detail = format!("the document is no plain record, because {why}");
            Problem::new(StatusCode::CONFLICT, "conflict", detail)
        })
    }
}

impl PartialSchema for Record {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .description(Some(
                "The fields of a document, with its key in `_key` and `_sort`.",
            ))
            .additional_properties(Some(AdditionalProperties::FreeForm(true)))
            .into()
    }
}

impl ToSchema for Record {}
