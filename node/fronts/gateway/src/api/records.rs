//! Documents as plain records: objects whose members are the fields, without their kinds.

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{AdditionalProperties, ObjectBuilder, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::problem::Problem;
use crate::state::Gateway;
use starling::{Key, MapState, State};
use views::record::{PlainRecord, RecordForm};

/// A document as the body of an answer.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct Record(PlainRecord);

/// A record or a merge patch in a request. It stays text, so that no number loses a digit.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(super) struct RecordBody(Box<RawValue>);

/// Returns the form that the parameters of a page ask for; `None` without `records=true`.
pub(super) async fn form_of_page(
    gateway: &Gateway,
    bucket: &str,
    records: Option<bool>,
    json_fields: Option<&str>,
    no_key: Option<bool>,
) -> Result<Option<RecordForm>, Problem> {
    if records == Some(true) {
        form(gateway, bucket, json_fields, no_key).await.map(Some)
    } else if json_fields.is_some() || no_key.is_some() {
        Err(Problem::bad_request(
            "json_fields and no_key need records=true",
        ))
    } else {
        Ok(None)
    }
}

/// Returns the form that the bucket's shape and the parameters `json_fields` and `no_key` ask for.
pub(super) async fn form(
    gateway: &Gateway,
    bucket: &str,
    json_fields: Option<&str>,
    no_key: Option<bool>,
) -> Result<RecordForm, Problem> {
    let fields: Vec<String> = match json_fields.unwrap_or_default() {
        json if json.starts_with('[') => serde_json::from_str(json).map_err(|error| {
            Problem::bad_request(format_args!("json_fields is no array of strings: {error}"))
        })?,
        list => list.split(',').map(str::to_owned).collect(),
    };
    let form = RecordForm::new(&fields, no_key != Some(true));
    Ok(form.in_bucket(&gateway.client, bucket).await?)
}

impl Record {
    /// Returns the record that stands beside the contents of a key, if its bucket has a shape.
    pub(super) fn beside(shaped: Option<&RecordForm>, key: &Key, state: &State) -> Option<Self> {
        shaped?.record_of_state(key, state).map(Self)
    }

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
            let detail = format!("document {key} is no plain record, because {why}");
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

impl From<RecordBody> for String {
    fn from(body: RecordBody) -> Self {
        Box::<str>::from(body.0).into()
    }
}
