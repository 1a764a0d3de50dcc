//! Reads AWS settings from, in order of precedence, an explicit file, environment variables and the
//! shared profile.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::seal::read_secret;
use crate::error::Error;

/// The sources of settings, in order of precedence.
pub(super) struct AwsSettings {
    sources: [Section; 3],
    profile: String,
}

/// Settings by name, in lower case and without `aws_`. A setting nested under `s3 =` gets the
/// suffix `_s3`, like its environment variable.
type Section = BTreeMap<String, String>;

/// The credentials for signing requests.
#[derive(PartialEq, Eq)]
pub(super) enum Identity<'a> {
    Keys {
        id: &'a str,
        secret: &'a str,
        token: Option<&'a str>,
    },
    Web {
        token_file: &'a str,
        role: &'a str,
    },
}

impl AwsSettings {
    /// Reads the profile that the variables name, and a file that overrides both.
    pub(super) fn read(
        variables: &BTreeMap<String, String>,
        file: Option<&Path>,
    ) -> Result<Self, Error> {
        let own = variables
            .iter()
            .filter(|(name, _)| name.starts_with("AWS_"));
        let own = own.filter(|(_, value)| !value.is_empty());
        let environment: Section = own
            .map(|(name, value)| (plain(name), value.clone()))
            .collect();
        let named = environment
            .get("profile")
            .or_else(|| environment.get("default_profile"));
        let profile = named.map_or("default", String::as_str).to_owned();
        let shared = |variable: &str, usual: &str| match environment.get(variable) {
            Some(path) if Path::new(path).exists() => read_sections(Path::new(path)),
            Some(_) => Ok(BTreeMap::new()),
            None => {
                let home = variables.get("HOME").map(PathBuf::from);
                let path = home.map(|home| home.join(".aws").join(usual));
                path.filter(|path| path.exists())
                    .map_or(Ok(BTreeMap::new()), |path| read_sections(&path))
            }
        };
        let mut config = shared("config_file", "config")?;
        let keys = shared("shared_credentials_file", "credentials")?.remove(&profile);
        let found = config.remove(&profile);
        let first = file.map(|file| read_own(file, &profile)).transpose()?;
        if named.is_some() && keys.is_none() && found.is_none() && first.is_none() {
            return Err(refused(
                &format!("AWS has no profile {profile}"),
                "check AWS_PROFILE",
            ));
        }
        let mut last = found.unwrap_or_default();
        if let Some(name) = last.get("services") {
            let services = config.remove(&format!("services {name}"));
            let absent = || refused(&format!("AWS has no section [services {name}]"), "add it");
            last.extend(services.ok_or_else(absent)?);
        }
        last.extend(keys.unwrap_or_default());
        let sources = [first.unwrap_or_default(), environment, last];
        Ok(Self { sources, profile })
    }

    /// Returns the first of these settings in the first source that has any.
    pub(super) fn get(&self, names: &[&str]) -> Option<&str> {
        first_of(&self.sources, names)
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        self.get(&[name])
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns the custom endpoint for S3 or STS, or `None` for Amazon's default.
    pub(super) fn endpoint(&self, service: &str) -> Option<&str> {
        let own = [
            format!("endpoint_url_{service}"),
            format!("{service}_endpoint"),
        ];
        let found = self.get(&[&own[0], "endpoint_url", &own[1], "endpoint"]);
        found.filter(|_| !self.is_on("ignore_configured_endpoint_urls"))
    }

    /// Returns the identity from the first source with credentials.
    pub(super) fn identity(&self) -> Result<Option<Identity<'_>>, Error> {
        for (at, source) in self.sources.iter().enumerate() {
            let has = |name: &str| source.contains_key(name);
            let is_web = has("web_identity_token_file");
            // A pod may have the variable AWS_ROLE_ARN beside its keys.
            let assumes_role = has("role_arn") && !is_web && at == self.sources.len() - 1;
            let other = OTHER_KINDS.into_iter().find(|kind| has(kind));
            if let Some(kind) = other.or_else(|| assumes_role.then_some("role_arn")) {
                return Err(refused(
                    &format!(
                        "profile {} uses {kind}, which Starling does not support",
                        self.profile
                    ),
                    "pass its keys, as `aws configure export-credentials --format env` prints them",
                ));
            } else if has("access_key_id") || has("secret_access_key") {
                let keys = self
                    .get(&["access_key_id"])
                    .zip(self.get(&["secret_access_key"]));
                // A token of a later source belongs to other keys.
                let token = first_of(&self.sources[..=at], &["session_token"]);
                return Ok(keys.map(|(id, secret)| Identity::Keys { id, secret, token }));
            } else if is_web {
                let both = self
                    .get(&["web_identity_token_file"])
                    .zip(self.get(&["role_arn"]));
                return Ok(both.map(|(token_file, role)| Identity::Web { token_file, role }));
            }
        }
        Ok(None)
    }
}

fn first_of<'a>(sources: &'a [Section], names: &[&str]) -> Option<&'a str> {
    let in_source = |source: &'a Section| names.iter().find_map(|name| source.get(*name));
    sources.iter().find_map(in_source).map(String::as_str)
}

/// Reads a file's only profile, or the named profile if there are several.
fn read_own(file: &Path, profile: &str) -> Result<Section, Error> {
    let mut all = read_sections(file)?;
    if all.len() <= 1 {
        return Ok(all.into_values().next().unwrap_or_default());
    }
    let what = format!(
        "{} has several profiles, and none is {profile}",
        file.display()
    );
    all.remove(profile)
        .ok_or_else(|| refused(&what, "name one in AWS_PROFILE"))
}

/// Reads the files of AWS, and the format of systemd's `EnvironmentFile`, which has no headings.
fn read_sections(file: &Path) -> Result<BTreeMap<String, Section>, Error> {
    let bytes = read_secret(file, MAX_FILE)?;
    if bytes.len() as u64 == MAX_FILE {
        return Err(refused(
            &format!("{} is too large", file.display()),
            "shorten it",
        ));
    }
    let text = String::from_utf8_lossy(&bytes);
    let mut all = BTreeMap::<_, Section>::new();
    let mut heading = "default".to_owned();
    // The name and indentation of the enclosing setting, while reading nested settings.
    let mut parent: Option<(String, usize)> = None;
    for line in text
        .lines()
        .filter(|line| !line.trim_start().starts_with(['#', ';']))
    {
        let indent = line.len() - line.trim_start().len();
        if let Some((name, _)) = line
            .trim()
            .strip_prefix('[')
            .and_then(|rest| rest.split_once(']'))
        {
            let words = name
                .trim()
                .trim_start_matches("profile ")
                .split_whitespace();
            heading = Vec::from_iter(words).join(" ");
            parent = None;
            all.entry(heading.clone()).or_default();
        } else if let Some((name, value)) = line.split_once('=') {
            let mut name = plain(name.trim().trim_start_matches("export "));
            let value = value.trim().trim_matches(['"', '\'']).to_owned();
            parent.take_if(|(_, outer)| indent <= *outer);
            match &parent {
                Some((parent, _)) => name = format!("{name}_{parent}"),
                None if value.is_empty() => parent = Some((name.clone(), indent)),
                None => {}
            }
            let section = all.entry(heading.clone()).or_default();
            if !value.is_empty() && section.insert(name.clone(), value).is_some() {
                let what = format!("{} sets {name} twice", file.display());
                return Err(refused(&what, "keep one of them"));
            }
        }
    }
    Ok(all)
}

fn plain(name: &str) -> String {
    name.to_lowercase().trim_start_matches("aws_").to_owned()
}

pub(super) fn refused(what: &str, advice: &str) -> Error {
    Error::Refused(format!("{what}; nothing was done: {advice}"))
}

const MAX_FILE: u64 = 16 << 20;
const OTHER_KINDS: [&str; 6] = [
    "source_profile",
    "credential_source",
    "credential_process",
    "sso_session",
    "sso_start_url",
    "login_session",
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;

    use super::{AwsSettings, Error, Identity};

    const CONFIG: &str = "[default]\nregion = eu-west-1\n# endpoint_url = http://no\n\
        [profile far]\nservices = own\nendpoint_url = http://all\n\
        [services own]\ns3 =\n  endpoint_url = http://s3\nsqs =\n  endpoint_url = http://sqs\n\
        [profile sso]\nsso_session = work\n\
        [profile pod]\nrole_arn = arn\nweb_identity_token_file = /token\n";
    const KEYS: &str = "[default]\naws_access_key_id = a\naws_secret_access_key = b\n";

    fn read(variables: &[(&str, &str)], file: Option<&str>) -> Result<AwsSettings, Error> {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join(".aws");
        let own = home.path().join("own");
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("config"), CONFIG).unwrap();
        fs::write(folder.join("credentials"), KEYS).unwrap();
        fs::write(&own, file.unwrap_or_default()).unwrap();
        let home = [("HOME", home.path().to_str().unwrap())];
        let all = variables.iter().chain(&home);
        let all: BTreeMap<_, _> = all.map(|&(a, b)| (a.to_owned(), b.to_owned())).collect();
        AwsSettings::read(&all, file.map(|_| &*own))
    }

    #[test]
    fn the_precedence_is_file_then_variables_then_profile() {
        let region = |variables, file| {
            let settings = read(variables, file).unwrap();
            settings
                .get(&["region", "default_region"])
                .unwrap()
                .to_owned()
        };
        assert_eq!(region(&[], None), "eu-west-1");
        assert_eq!(region(&[("AWS_DEFAULT_REGION", "b")], None), "b");
        assert_eq!(region(&[("AWS_REGION", "b")], Some("[x]\nregion = c")), "c");
    }

    #[test]
    fn no_endpoint_is_ignored() {
        let far = ("AWS_PROFILE", "far");
        for (variables, expected) in [
            (&[][..], None),
            (&[far], Some("http://s3")),
            (&[far, ("AWS_ENDPOINT_URL", "a")], Some("a")),
            (
                &[("AWS_ENDPOINT_URL", "a"), ("AWS_ENDPOINT_URL_S3", "b")],
                Some("b"),
            ),
            (&[("AWS_ENDPOINT", "a")], Some("a")),
            (
                &[far, ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")],
                None,
            ),
        ] {
            assert_eq!(read(variables, None).unwrap().endpoint("s3"), expected);
        }
    }

    #[test]
    fn an_identity_comes_from_one_source() {
        let is = |variables, file, expected| {
            read(variables, file).unwrap().identity().unwrap() == Some(expected)
        };
        let keys = |id, secret, token| Identity::Keys { id, secret, token };
        let other = [
            ("AWS_ACCESS_KEY_ID", "c"),
            ("AWS_SECRET_ACCESS_KEY", "d"),
            ("AWS_SESSION_TOKEN", "e"),
        ];
        assert!(is(&[], None, keys("a", "b", None)));
        assert!(is(&other, None, keys("c", "d", Some("e"))));
        assert!(is(&other, Some(KEYS), keys("a", "b", None)));
        let token_file = "/token";
        let role = "arn";
        assert!(is(
            &[("AWS_PROFILE", "pod")],
            None,
            Identity::Web { token_file, role }
        ));
    }

    #[test]
    fn other_profiles_are_refused_by_name() {
        let sso = read(&[("AWS_PROFILE", "sso")], None).unwrap();
        let said = sso.identity().err().unwrap().to_string();
        assert!(said.starts_with("profile sso uses sso_session"), "{said}");
        let said = read(&[("AWS_PROFILE", "typo")], None)
            .err()
            .unwrap()
            .to_string();
        assert!(said.starts_with("AWS has no profile typo"), "{said}");
    }
}
