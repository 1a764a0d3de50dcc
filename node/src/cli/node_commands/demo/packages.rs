//! The first part of the job: imports the machine's Debian packages into three buckets. Without
//! dpkg, the programs on the `PATH` are the packages, and their directories are the sections.
//!
//! | bucket | kind | key | contents |
//! |---|---|---|---|
//! | `packages` | map | name:architecture | the package's record, as a document |
//! | `sections` | set | section | the keys of its packages |
//! | `sizes` | counter | section | the installed size of its packages, in KiB |

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, bail};
use serde_json::{Value, json};

use super::steps::Steps;
use super::{IS_UNOPTIMISED, run_tool};
use client_commands::import::{
    DocumentSpec, Format, Import, ImportPlan, ImportSummary, KeySpec, SourceFile, ValueSpec,
};
use starling::{Client, Kind};
use views::clock::Stopwatch;
use views::text::{group_digits, per_second};

/// The document of a package. Every field is a register, and so can be read as text.
pub(super) type Package = BTreeMap<String, String>;

/// The data that the cluster must have after the import.
#[derive(Debug, Default)]
pub(super) struct Packages {
    /// Records of packages, by key.
    pub(super) records: BTreeMap<String, Package>,
    /// Keys of the packages in each section.
    pub(super) sections: BTreeMap<String, BTreeSet<String>>,
    /// Total installed size of each section.
    pub(super) sizes: BTreeMap<String, i64>,
}

/// Writes the package database to a file, and imports the file into the three buckets.
pub(super) async fn import(
    client: &Client,
    directory: &Path,
    steps: &Steps,
) -> anyhow::Result<Packages> {
    let watch = Stopwatch::start();
    let (source, mut records) = query()?;
    if IS_UNOPTIMISED {
        records.truncate(MAX_UNOPTIMISED_PACKAGES);
    }
    let packages = Packages::from_records(&records);
    let file = directory.join("packages.jsonl");
    let lines: Vec<String> = records.iter().map(Value::to_string).collect();
    fs::write(&file, lines.join("\n") + "\n").context("writing the package file")?;
    let count = group_digits(u64::try_from(records.len())?);
    steps.done(format_args!("{count} {source}"), watch.elapsed())?;
    let field = |name: &str| ValueSpec::Field(name.to_owned());
    let document = ValueSpec::Document(DocumentSpec::default());
    for (bucket, kind, key, value) in [
        (PACKAGES, Kind::Map, "key", document),
        (SECTIONS, Kind::Set, "section", field("key")),
        (SIZES, Kind::Counter, "section", field("installed_size")),
    ] {
        let plan = ImportPlan {
            bucket: bucket.to_owned(),
            kind,
            key: KeySpec::field(key),
            value,
            replaces: false,
            w: None,
            durability: None,
            ttl: None,
            is_permanent: false,
            bucket_ttl: starling::BucketTtl::default(),
            is_strong: false,
            shape: None,
        };
        import_into(client, &file, plan, steps).await?;
    }
    Ok(packages)
}

async fn import_into(
    client: &Client,
    file: &Path,
    plan: ImportPlan,
    steps: &Steps,
) -> anyhow::Result<()> {
    let bucket = plan.bucket.clone();
    client.create_bucket(&bucket).kind(plan.kind).await?;
    if bucket == PACKAGES {
        client.create_index(PACKAGES, "section").await?;
    }
    let import = Import {
        source: SourceFile::new(file.to_owned(), Some(Format::Jsonl))?,
        plan,
        concurrency: None,
        progress: None,
        restarts: true,
        is_forced: false,
    };
    let ImportSummary {
        written,
        errors,
        elapsed,
        ..
    } = import
        .prepare(client)
        .await?
        .run(client, MAX_ERRORS, steps.output())
        .await?;
    if errors > 0 {
        bail!("{errors} packages could not be imported into {bucket}");
    }
    let rate = per_second(written, elapsed);
    let written = group_digits(written);
    steps.done(
        format_args!("{written} writes into {bucket}, {rate} a second"),
        elapsed,
    )
}

impl Packages {
    fn from_records(records: &[Value]) -> Self {
        let mut packages = Self::default();
        for record in records {
            let text = |field| record[field].as_str().unwrap_or_default().to_owned();
            let size = record["installed_size"].as_i64().unwrap_or(0);
            *packages.sizes.entry(text("section")).or_default() += size;
            let section = packages.sections.entry(text("section")).or_default();
            section.insert(text("key"));
            let fields = record.as_object().into_iter().flatten();
            let fields = fields.map(|(name, value)| {
                let text = value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned);
                (name.clone(), text)
            });
            packages.records.insert(text("key"), fields.collect());
        }
        packages
    }
}

/// Reads the machine's package database. Returns a description of the records, and the records.
fn query() -> anyhow::Result<(&'static str, Vec<Value>)> {
    match run_tool(Command::new("dpkg-query").args(["-W", "-f", FIELDS])) {
        Ok(text) if !text.is_empty() => {
            let records = text.lines().map(record).collect::<anyhow::Result<_>>()?;
            Ok(("packages from dpkg-query", records))
        }
        _ => {
            let path = env::var_os("PATH").unwrap_or_default();
            Ok(("programs from the PATH", programs(&path)))
        }
    }
}

/// Describes each file in the directories of a search path as a package.
fn programs(path: &OsStr) -> Vec<Value> {
    let mut records = Vec::new();
    for directory in env::split_paths(path).collect::<BTreeSet<_>>() {
        // A search path may name directories that do not exist.
        for file in fs::read_dir(&directory).into_iter().flatten().flatten() {
            records.push(json!({
                "key": file.path().to_string_lossy(),
                "name": file.file_name().to_string_lossy(),
                "section": directory.to_string_lossy(),
                "installed_size": file.metadata().map_or(0, |file| file.len().div_ceil(1_024)),
            }));
        }
    }
    records
}

fn record(line: &str) -> anyhow::Result<Value> {
    let fields: Vec<&str> = line.splitn(7, '\t').collect();
    let [name, architecture, version, section, size, status, summary] = fields[..] else {
        bail!("dpkg-query printed a line of {} fields", fields.len());
    };
    let section = if section.is_empty() { "none" } else { section };
    Ok(json!({
        "key": format!("{name}:{architecture}"),
        "name": name,
        "architecture": architecture,
        "version": version,
        "section": section,
        "installed_size": size.parse().unwrap_or(0_i64),
        "status": status,
        "summary": summary,
    }))
}

pub(super) const PACKAGES: &str = "packages";
pub(super) const SECTIONS: &str = "sections";
pub(super) const SIZES: &str = "sizes";
const FIELDS: &str = "${Package}\\t${Architecture}\\t${Version}\\t${Section}\\t${Installed-Size}\\t\
                      ${Status}\\t${binary:Summary}\\n";
/// The import stops after this many errors. None is expected.
const MAX_ERRORS: usize = 10;
const MAX_UNOPTIMISED_PACKAGES: usize = 300;

#[cfg(test)]
mod tests {
    use super::{Packages, fs, programs, record};

    #[test]
    fn programs_count_once_if_the_path_repeats_their_directory() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("tool"), [0; 1_500]).unwrap();
        let name = directory.path().display().to_string();
        let path = format!("{name}:{name}/missing:{name}");
        let packages = Packages::from_records(&programs(path.as_ref()));
        assert_eq!(packages.records.len(), 1);
        assert_eq!(packages.sizes[&name], 2);
    }

    #[test]
    fn package_sizes_are_summed_by_section() {
        let lines = [
            "a\tall\t1\tlibs\t10\tok\tA",
            "b\tall\t1\tlibs\t5\tok\tB\tb",
            "c\tall\t1\t\t\tok\t",
        ];
        let records: Vec<_> = lines.iter().map(|line| record(line).unwrap()).collect();
        let packages = Packages::from_records(&records);
        assert_eq!(packages.records.len(), 3);
        assert_eq!(packages.records["a:all"]["section"], "libs");
        assert_eq!(packages.sizes["libs"], 15);
        assert_eq!(packages.sizes["none"], 0);
        assert!(packages.sections["libs"].contains("b:all"));
        assert!(record("a\tb").is_err());
    }
}
