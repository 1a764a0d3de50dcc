//! The client for a repository in S3.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path as FilePath;
use std::time::Duration;
use std::{env, fs};

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, Certificate, ClientOptions, RetryConfig};

use super::aws_settings::{AwsSettings, Identity, refused};
use super::location::Credentials;
use super::storage::Storage;
use crate::error::Error;

/// Settings under the keys that `object_store` uses.
type Config<'a> = Vec<(Key, &'a str)>;

/// Opens the objects below a prefix.
pub(super) async fn open(
    name: &str,
    (bucket, prefix): (&str, &str),
    credentials: &Credentials,
) -> Result<Storage, Error> {
    let text = |(name, value): (OsString, OsString)| {
        Some((
            name.into_string().ok()?,
            value.to_string_lossy().into_owned(),
        ))
    };
    let variables: BTreeMap<_, _> = env::vars_os().filter_map(text).collect();
    let file = match credentials {
        Credentials::File(file) => Some(file.as_path()),
        Credentials::Environment | Credentials::Instance => None,
    };
    let settings = AwsSettings::read(&variables, file)?;
    let mut builder = client(&settings)?.with_bucket_name(bucket);
    let identity = identity(&settings)?;
    if matches!(credentials, Credentials::Instance) {
        let variables = variables
            .iter()
            .filter(|(name, _)| name.starts_with("AWS_"));
        for (name, value) in variables {
            if let Some(key) = name
                .to_lowercase()
                .parse()
                .ok()
                .filter(|key| !ENDPOINTS.contains(key))
            {
                builder = builder.with_config(key, value);
            }
        }
    } else if identity.is_empty() {
        // Without an identity, the library would ask the metadata service.
        return Err(refused("there are no credentials for S3", NO_KEYS));
    }
    let mut secrets = Vec::new();
    for (key, value) in identity.into_iter().chain(address(&settings)?) {
        let is_sent = key != Key::WebIdentityTokenFile;
        if is_sent && !value.bytes().all(|byte| byte.is_ascii_graphic()) {
            let what = format!("{} has spaces or control characters", key.as_ref());
            return Err(refused(&what, "correct it"));
        }
        secrets.extend(SECRETS.contains(&key).then(|| value.to_owned()));
        builder = builder.with_config(key, value);
    }
    let objects = builder
        .build()
        .map_err(|error| Error::Refused(error.to_string()))?;
    let below = |prefix: Path| {
        let objects = PrefixStore::new(objects.clone(), prefix);
        let mut storage = Storage::new(name.to_owned(), objects);
        storage.secrets.clone_from(&secrets);
        storage
    };
    choose_prefix(prefix, below).await
}

/// Uses the literal prefix, unless backups exist only under the escaped prefix, where version 0.1.0
/// wrote.
async fn choose_prefix(prefix: &str, below: impl Fn(Path) -> Storage) -> Result<Storage, Error> {
    let plain = Path::parse(prefix).ok();
    let escaped = Path::from(prefix);
    let has_backups = async |prefix: &Path| {
        let backups = below(prefix.clone()).list("backups").await?;
        Ok::<_, Error>(!backups.is_empty())
    };
    match plain {
        Some(plain) if plain == escaped || has_backups(&plain).await? => Ok(below(plain)),
        _ if has_backups(&escaped).await? => Ok(below(escaped)),
        Some(plain) => Ok(below(plain)),
        None => Err(refused(
            "the prefix has `//`, `.` or `..` as a part, or a control character",
            "choose another one",
        )),
    }
}

/// Returns a builder with everything but an address and an identity.
fn client(settings: &AwsSettings) -> Result<AmazonS3Builder, Error> {
    let is_plain = settings
        .endpoint("s3")
        .is_some_and(|endpoint| endpoint.starts_with("http://"));
    // `Storage` applies its own timeouts.
    let mut options = ClientOptions::new()
        .with_timeout_disabled()
        .with_allow_http(is_plain);
    if let Some(bundle) = settings.get(&["ca_bundle"]) {
        let all = read_authorities(bundle.as_ref()).map_err(|why| {
            refused(
                &format!("{bundle} cannot be used ({why})"),
                "check AWS_CA_BUNDLE",
            )
        })?;
        options = options.with_no_system_certificates(true);
        options = all
            .into_iter()
            .fold(options, ClientOptions::with_root_certificate);
    }
    let retries = RetryConfig {
        max_retries: usize::MAX,
        retry_timeout: Duration::from_secs(70),
        backoff: BackoffConfig {
            max_backoff: Duration::from_secs(5),
            ..BackoffConfig::default()
        },
    };
    // Not every store has `DeleteObjects`, and Object Lock demands a checksum.
    let builder = AmazonS3Builder::new()
        .with_client_options(options)
        .with_retry(retries)
        .with_disable_bulk_delete(true);
    Ok(match settings.get(&["request_checksum_calculation"]) {
        Some(value) if value.eq_ignore_ascii_case("when_required") => builder,
        _ => builder.with_checksum_algorithm(Checksum::SHA256),
    })
}

fn read_authorities(file: &FilePath) -> Result<Vec<Certificate>, Box<dyn std::error::Error>> {
    let all = Certificate::from_pem_bundle(&fs::read(file)?)?;
    Ok(Some(all)
        .filter(|settings| !settings.is_empty())
        .ok_or("it has no certificate")?)
}

fn identity(settings: &AwsSettings) -> Result<Config<'_>, Error> {
    let all = match settings.identity()? {
        None => Vec::new(),
        Some(Identity::Keys { id, secret, token }) => vec![
            (Key::AccessKeyId, Some(id)),
            (Key::SecretAccessKey, Some(secret)),
            (Key::Token, token),
        ],
        Some(Identity::Web { token_file, role }) => vec![
            (Key::WebIdentityTokenFile, Some(token_file)),
            (Key::RoleArn, Some(role)),
            (Key::RoleSessionName, settings.get(&["role_session_name"])),
            (Key::StsEndpoint, settings.endpoint("sts")),
        ],
    };
    Ok(all
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect())
}

fn address(settings: &AwsSettings) -> Result<Config<'_>, Error> {
    let endpoint = settings.endpoint("s3");
    let is_url = |url: &str| {
        (url.starts_with("http://") || url.starts_with("https://")) && !url.contains('@')
    };
    if !endpoint.is_none_or(is_url) {
        return Err(refused(
            "the endpoint of S3 is not like https://HOST:PORT",
            "correct it",
        ));
    }
    let other = OTHER_ENDPOINTS
        .into_iter()
        .find(|name| settings.is_on(name));
    if let Some(name) = other.filter(|_| endpoint.is_none()) {
        let what = format!("Starling does not support {}", name.trim_end_matches("_s3"));
        return Err(refused(&what, "name that endpoint in AWS_ENDPOINT_URL_S3"));
    }
    let region = settings.get(&["region", "default_region"]);
    let all = [(Key::S3Endpoint, endpoint), (Key::Region, region)];
    Ok(all
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect())
}

const SECRETS: [Key; 3] = [Key::AccessKeyId, Key::SecretAccessKey, Key::Token];
const ENDPOINTS: [Key; 2] = [Key::Endpoint, Key::S3Endpoint];
const OTHER_ENDPOINTS: [&str; 4] = [
    "use_fips_endpoint",
    "use_dualstack_endpoint",
    "use_dualstack_endpoint_s3",
    "use_accelerate_endpoint_s3",
];
const NO_KEYS: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or pass \
                       --credentials FILE or --instance-credentials";

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use object_store::memory::InMemory;

    use super::{Path, PrefixStore, Storage, choose_prefix};

    #[tokio::test]
    async fn an_escaped_prefix_is_used_only_if_the_backups_are_there() {
        let objects = Arc::new(InMemory::new());
        let below = |prefix: Path| {
            Storage::new(
                prefix.to_string(),
                PrefixStore::new(Arc::clone(&objects), prefix),
            )
        };
        let chosen = async |prefix| {
            choose_prefix(prefix, below)
                .await
                .map(|chosen| chosen.name)
                .ok()
        };
        assert_eq!(chosen("a/köln").await.unwrap(), "a/köln");
        assert_eq!(chosen("a//b").await, None);
        for (written, expected) in [
            (Path::from("a/köln"), "a/k%C3%B6ln"),
            (Path::parse("a/köln").unwrap(), "a/köln"),
        ] {
            below(written).put("backups/x", Vec::new()).await.unwrap();
            assert_eq!(chosen("a/köln").await.unwrap(), expected);
        }
    }
}
