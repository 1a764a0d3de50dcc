//! Holds requests to the `OpenAPI` document, so that the API accepts only what that shows.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{FromRequest, MatchedPath, Request};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use boon::{Compiler, ErrorKind, SchemaIndex, Schemas, ValidationError};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use crate::problem::Problem;

/// A JSON body that fits its schema. `serde` alone checks no bounds, and takes an array for an
/// object.
#[derive(Debug)]
pub(super) struct Valid<T>(pub(super) T);

struct NamedSchemas {
    compiled: Schemas,
    by_name: BTreeMap<&'static str, SchemaIndex>,
}

impl<T: DeserializeOwned + ToSchema + Send, S: Send + Sync> FromRequest<S> for Valid<T> {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        let (head, bytes) = split(request, state).await?;
        let request = Request::from_parts(head, bytes.clone().into());
        let Json(parsed) = Json::<T>::from_request(request, state)
            .await
            .map_err(IntoResponse::into_response)?;
        let value = serde_json::from_slice(&bytes).unwrap_or_default();
        if let Some(&index) = SCHEMAS.by_name.get(&*T::name())
            && let Err(error) = SCHEMAS.compiled.validate(&value, index)
        {
            return Err(mismatch(&error).into_response());
        }
        Ok(Self(parsed))
    }
}

/// An empty body and `null` stand for no value, and need no content type.
impl<T: DeserializeOwned + ToSchema + Send, S: Send + Sync> axum::extract::OptionalFromRequest<S>
    for Valid<T>
{
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Option<Self>, Response> {
        let (head, bytes) = split(request, state).await?;
        if bytes.is_empty() || bytes.trim_ascii() == b"null" {
            return Ok(None);
        }
        let request = Request::from_parts(head, bytes.into());
        <Self as FromRequest<S>>::from_request(request, state)
            .await
            .map(Some)
    }
}

/// Reads the body of a request. The head stays with the body meanwhile, because an extension in it
/// turns off axum's own limit, which is lower than the gateway's.
async fn split<S: Send + Sync>(request: Request, state: &S) -> Result<(Parts, Bytes), Response> {
    let (head, body) = request.into_parts();
    let bytes = Bytes::from_request(Request::from_parts(head.clone(), body), state).await;
    Ok((head, bytes.map_err(IntoResponse::into_response)?))
}

fn mismatch(mut error: &ValidationError<'_, '_>) -> Problem {
    // Of several alternatives, the one that has come furthest was probably meant.
    while let Some(cause) = error.causes.iter().max_by_key(|cause| {
        (
            cause.instance_location.tokens.len(),
            !matches!(cause.kind, ErrorKind::Type { .. }),
        )
    }) {
        error = cause;
    }
    let place = &error.instance_location;
    match error.kind {
        ErrorKind::MaxItems { want, .. } => {
            let detail = format!("body{place} has more than {want} items: send several requests");
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", detail)
        }
        _ => Problem::bad_request(format_args!(
            "body{place}: {}; see /v1/openapi.json",
            error.kind
        )),
    }
}

/// Refuses the parameters, conditions and sessions that a route would ignore.
pub(super) async fn refuse_undeclared(
    path: MatchedPath,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    // Without the gateway's base path.
    let path = path.as_str();
    check_declared(&path[path.rfind("/v1/").unwrap_or(0)..], &request)?;
    Ok(next.run(request).await)
}

fn check_declared(path: &str, request: &Request) -> Result<(), Problem> {
    let method = match request.method() {
        &Method::HEAD => "get".to_owned(),
        method => method.as_str().to_ascii_lowercase(),
    };
    let Some(operation) = DOCUMENT["paths"]
        .get(path)
        .map_or(Some(&Value::Null), |path| path.get(method))
    else {
        // The router refuses the method.
        return Ok(());
    };
    let declared = || operation["parameters"].as_array().into_iter().flatten();
    let is_declared = |name: &str| declared().any(|parameter| parameter["name"] == name);
    let has = |name: &str| request.headers().contains_key(name);
    if request.uri().query().is_some_and(|query| !query.is_empty())
        && !declared().any(|parameter| parameter["in"] == "query")
    {
        return Err(Problem::bad_request("this route takes no parameters"));
    }
    if let Some(name) = OPTIONAL_HEADERS
        .into_iter()
        .find(|name| has(name) && !is_declared(name))
    {
        return Err(Problem::bad_request(format_args!(
            "this route cannot honour the header {name}: leave it out"
        )));
    }
    // RFC 9110, 13.2.2: a condition on the tag takes the place of one on the date.
    if (has("if-modified-since") && !has("if-none-match"))
        || (has("if-unmodified-since") && !has("if-match"))
        || has("if-range")
    {
        return Err(Problem::bad_request(
            "keys have no dates and no ranges: use If-Match or If-None-Match",
        ));
    }
    Ok(())
}

/// Defines a schema whose values are the names that another crate gives its enum.
macro_rules! names_schema {
    ($name:ident, $names:expr) => {
        pub(super) struct $name;

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                ObjectBuilder::new()
                    .schema_type(Type::String)
                    .enum_values(Some($names))
                    .into()
            }
        }

        impl ToSchema for $name {}
    };
}

names_schema!(BucketKind, views::bucket::BucketKind::names());
names_schema!(FieldKind, starling::Kind::ALL.map(|(_, name)| name));
names_schema!(
    KeyExpiry,
    [starling::KeyExpiry::Fixed, starling::KeyExpiry::Renewed].map(starling::KeyExpiry::name)
);

static DOCUMENT: LazyLock<Value> = LazyLock::new(|| json!(super::routes().1));

/// A test shows that all of them compile.
static SCHEMAS: LazyLock<NamedSchemas> = LazyLock::new(|| {
    let mut schemas = Schemas::new();
    let mut compiler = Compiler::new();
    compiler
        .add_resource("urn:starling:api", DOCUMENT.clone())
        .ok();
    let all = DOCUMENT["components"]["schemas"]
        .as_object()
        .into_iter()
        .flatten();
    let compiled = all.filter_map(|(name, _)| {
        let index = compiler.compile(
            &format!("urn:starling:api#/components/schemas/{name}"),
            &mut schemas,
        );
        Some((name.as_str(), index.ok()?))
    });
    let by_name = compiled.collect();
    NamedSchemas {
        compiled: schemas,
        by_name,
    }
});

const OPTIONAL_HEADERS: [&str; 3] = ["If-Match", "If-None-Match", "Starling-Session"];

#[cfg(test)]
mod tests {
    use super::{DOCUMENT, SCHEMAS, Value};

    /// Returns whether each schema in a value says which values it allows.
    fn is_typed(schema: &Value) -> bool {
        let parts = ["oneOf", "allOf"]
            .iter()
            .filter_map(|name| schema[name].as_array());
        let properties = schema["properties"]
            .as_object()
            .into_iter()
            .flat_map(|all| all.values());
        let inner: Vec<_> = parts
            .flatten()
            .chain(properties)
            .chain(schema.get("items"))
            .collect();
        let names_type =
            schema.get("type").is_some() && !schema["type"].to_string().contains("object");
        let is_record = schema["additionalProperties"] == true;
        (names_type || is_record || schema.get("$ref").is_some() || !inner.is_empty())
            && inner.into_iter().all(is_typed)
    }

    #[test]
    fn every_schema_is_typed_and_can_be_checked() {
        for (name, schema) in DOCUMENT["components"]["schemas"].as_object().unwrap() {
            assert!(is_typed(schema), "{name}: {schema}");
            assert!(SCHEMAS.by_name.contains_key(name.as_str()), "{name}");
        }
    }
}
