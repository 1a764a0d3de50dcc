//! The law of defaults: a field that only one writer has changed has that writer's value, and a
//! stored register never changes with the program's defaults.
//!
//! Two releases of a struct edit one document, often from stale reads. The model judges by what
//! their callers meant. A history is a list of steps such as `stale new edit news -bob`:
//! the newer release has read at the last `read`, changes one field, and removes another.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use fastrand::Rng;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{HOUR, cluster_with_orders};
use starling::field::{Counter, List, Set};
use starling::{Bucket, Document, Documents, ErrorKind, FieldState, KeyExpiry, Kind, MapState};

/// A value whose default differs between the releases.
#[derive(Serialize, Deserialize)]
struct Setting<const RELEASE: u64>(u64);

#[derive(Serialize, Deserialize)]
struct Generated(u64);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Old {
    id: Generated,
    customer: Setting<1>,
    news: Setting<0>,
    name: u64,
    views: Counter,
    members: BTreeMap<String, OldMember>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct OldMember {
    role: Setting<0>,
    muted: u64,
    nick: Option<u64>,
    pet: Option<Pet>,
    tags: Set<u64>,
    notes: List<u64>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct New {
    id: Generated,
    customer: Setting<1>,
    news: Setting<2>,
    #[serde(alias = "name")]
    title: u64,
    views: Counter,
    members: BTreeMap<String, NewMember>,
    ui: Ui,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct NewMember {
    role: Setting<2>,
    badge: u64,
    muted: u64,
    nick: Option<u64>,
    pet: Option<Pet>,
    tags: Set<u64>,
    notes: List<u64>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Pet {
    id: Generated,
    kind: u64,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Ui {
    language: Setting<1>,
    size: Setting<2>,
}

impl<const RELEASE: u64> Default for Setting<RELEASE> {
    fn default() -> Self {
        Self(RELEASE)
    }
}

impl Default for Generated {
    fn default() -> Self {
        Self(fastrand::u64(1 << 32..))
    }
}

/// The values of a document by their dotted paths.
type Flat = BTreeMap<String, Value>;

/// A field, element or entry that a caller has written, and that no removal has seen.
#[derive(Debug)]
struct Intent {
    path: String,
    value: Option<Value>,
    time: u64,
}

struct Model<'a> {
    bucket: &'a Bucket,
    key: String,
    time: u64,
    intents: Vec<Intent>,
    /// The time of the last delete of the document.
    deleted_at: u64,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_default_never_beats_an_assigned_value() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let mut failures = Vec::new();
    for (number, history) in HISTORIES.iter().enumerate() {
        if let Err(error) = run(&client.bucket("orders"), number as u64, history).await {
            failures.push(format!("{error:#}"));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_histories_keep_the_law_in_a_bucket_with_renewed_expiry() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    client
        .create_bucket("renewed")
        .kind(Kind::Map)
        .key_expiry(KeyExpiry::Renewed)
        .ttl(HOUR)
        .await?;
    for seed in 0..100 {
        let random = &mut Rng::with_seed(seed);
        let mut pick = |words: &[&'static str]| words[random.usize(..words.len())];
        let changes = [(); 4].map(|()| pick(&CHANGES));
        let steps = [(); 10].map(|()| {
            [
                pick(&["", "stale"]),
                pick(&["", "new"]),
                pick(&CALLS),
                pick(&changes),
                pick(&changes),
            ]
            .join(" ")
        });
        run(&client.bucket("renewed"), seed, &steps.join(";")).await?;
    }
    Ok(())
}

async fn run(bucket: &Bucket, number: u64, history: &str) -> anyhow::Result<()> {
    let mut model = Model {
        bucket,
        key: number.to_string(),
        time: 100,
        intents: Vec::new(),
        deleted_at: 0,
    };
    let (old, new) = (bucket.documents::<Old>(), bucket.documents::<New>());
    let text = format!("read; {history}").replace("bob", "members.bob");
    let steps = Vec::from_iter(
        text.split(';')
            .map(|step| Vec::from_iter(step.split_whitespace())),
    );
    let mut stale_reads = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        model.time += 1;
        let read = async || {
            anyhow::Ok((
                model.time,
                old.get_or_default(&*model.key).await?,
                new.get_or_default(&*model.key).await?,
            ))
        };
        if step.contains(&"read") {
            let following = steps[index + 1..]
                .iter()
                .take_while(|step| !step.contains(&"read"));
            for _ in following.filter(|step| step.contains(&"stale")) {
                stale_reads.push(read().await?);
            }
            continue;
        }
        let (read_at, as_old, as_new) = if step.contains(&"stale") {
            stale_reads.pop().context("no read")?
        } else {
            read().await?
        };
        let words = Vec::from_iter(
            step.iter()
                .copied()
                .filter(|word| !["stale", "new"].contains(word)),
        );
        let result = if step.contains(&"new") {
            model.step(as_new, read_at, &words).await
        } else {
            model.step(as_old, read_at, &words).await
        };
        result.with_context(|| format!("step {index} of `{history}`"))?;
    }
    Ok(())
}

impl Model<'_> {
    async fn step<T: Serialize + DeserializeOwned + 'static>(
        &mut self,
        mut document: Document<T>,
        read_at: u64,
        words: &[&str],
    ) -> anyhow::Result<()> {
        let (documents, key, call) = (self.bucket.documents::<T>(), &*self.key, words[0]);
        // A form cannot remove items.
        let words = Vec::from_iter(
            words
                .iter()
                .copied()
                .filter(|word| call != "form" || *word != "-members.bob.notes"),
        );
        let stored_before = registers(&self.stored().await?, "");
        let existed = !self.stored().await?.is_empty();
        let shown = serde_json::to_value(&*document)?;
        let submitted: T = serde_json::from_value(changed(shown.clone(), &words[1..], self.time))?;
        let (before, after) = (flatten(&shown, ""), flatten(&json!(submitted), ""));
        let is_creation = !document.exists();
        let is_stored = |entry: &str| stored_before.keys().any(|path| path.starts_with(entry));
        let has_lost_entry = (ENTRIES.iter()).any(|it| before.contains_key(*it) && !is_stored(it));
        let result = match call {
            "delete" => documents.delete(key).context(document.context()).await,
            // A writer that stores no defaults, as before format 7.
            "nick_only" => {
                self.bucket
                    .map(key)
                    .map("members")
                    .map("bob")
                    .register("nick")
                    .set("7")
                    .await
            }
            "form" if is_creation => return Ok(()),
            "form" => {
                let shown = serde_json::from_value(shown)?;
                let submit = || {
                    documents
                        .save_changes(key, &shown, &submitted, document.context())
                        .idempotency_key(&self.time.to_string())
                };
                submit().await.and(submit().await)
            }
            _ => {
                *document = submitted;
                document.save().await
            }
        };
        match result {
            Err(error)
                if (call == "delete" || has_lost_entry || self.deleted_at >= read_at)
                    && error.kind() == ErrorKind::NotCurrent =>
            {
                return Ok(());
            }
            Err(error) if !existed && error.kind() == ErrorKind::NotFound => return Ok(()),
            result => drop(result?),
        }
        ensure!(existed || call != "form", "a form has revived a document");
        let stored = registers(&self.stored().await?, "");
        let mut touched = Vec::new();
        if call == "delete" {
            self.deleted_at = self.time;
            self.intents.retain(|intent| intent.time >= read_at);
            touched.push(String::new());
        } else if call == "nick_only" {
            self.intend("members.bob.nick", Some(json!(7)));
            self.intend("members.bob", None);
        } else {
            touched = self.record(&before, &after, read_at);
            let is_register = |path: &str| after[path].is_number() && path != "views";
            for path in after
                .keys()
                .filter(|path| is_register(path) && (is_creation || !before.contains_key(*path)))
            {
                ensure!(
                    stored.contains_key(path),
                    "the new register {path} is not stored"
                );
            }
        }
        for (path, value) in &stored_before {
            ensure!(
                stored.get(path) == Some(value)
                    || touched.iter().any(|prefix| path.starts_with(prefix)),
                "a default has changed {path}"
            );
        }
        self.check().await
    }

    /// Notes what a caller meant. Returns the paths that the caller has changed or removed.
    fn record(&mut self, before: &Flat, after: &Flat, read_at: u64) -> Vec<String> {
        let mut touched = Vec::new();
        for path in before.keys().filter(|path| !after.contains_key(*path)) {
            self.intents
                .retain(|intent| intent.time >= read_at || !intent.path.starts_with(path));
            touched.push(path.clone());
        }
        for (path, value) in after
            .iter()
            .filter(|(path, value)| before.get(*path) != Some(value))
        {
            // Callers choose the time as their value. A generated id in a new entry counts as
            // chosen.
            let is_chosen = *value == self.time || *value == true || path.ends_with(".id");
            if is_chosen {
                self.intents.retain(|intent| intent.path != *path);
                touched.push(path.clone());
            }
            self.intend(path, is_chosen.then(|| value.clone()));
            // A write keeps the entries around it alive, also if its own field is removed later.
            for entry in ENTRIES.iter().filter(|entry| path.starts_with(**entry)) {
                self.intend(entry, None);
            }
        }
        touched
    }

    fn intend(&mut self, path: &str, value: Option<Value>) {
        self.intents.push(Intent {
            path: path.to_owned(),
            value,
            time: self.time,
        });
    }

    async fn check(&self) -> anyhow::Result<()> {
        let map = self.stored().await?;
        let old = flatten(&json!(Documents::<Old>::decode(&map)?), "");
        let new = flatten(&json!(Documents::<New>::decode(&map)?), "");
        let is_chosen = |path: &str| {
            self.intents
                .iter()
                .any(|intent| intent.path == path && intent.value.is_some())
        };
        for Intent { path, value, .. } in
            self.intents.iter().filter(|intent| intent.value.is_some())
        {
            let shown = match &**path {
                "name" if is_chosen("title") => old.get(path),
                "name" => new.get("title"),
                _ => new.get(path),
            };
            ensure!(
                shown == value.as_ref(),
                "{path} has lost {value:?}, and is {shown:?}"
            );
        }
        let increments = self
            .intents
            .iter()
            .filter(|intent| intent.path == "views")
            .count();
        ensure!(new["views"] == increments, "the counter is wrong");
        for (path, _) in new.iter().filter(|(_, value)| value.is_boolean()) {
            ensure!(is_chosen(path), "the removed {path} has returned");
        }
        for entry in ENTRIES.iter().filter(|entry| new.contains_key(**entry)) {
            ensure!(
                self.intents
                    .iter()
                    .any(|intent| intent.path.starts_with(entry)),
                "the removed {entry} has returned"
            );
        }
        Ok(())
    }

    async fn stored(&self) -> anyhow::Result<MapState> {
        Ok(self.bucket.map(&*self.key).read().await?.into_value())
    }
}

/// Applies the changes of a step. serde then fills new entries with their defaults.
fn changed(mut document: Value, changes: &[&str], time: u64) -> Value {
    let mut changes = changes.to_vec();
    // Removals come last, so that no step replaces an entry with a new one.
    changes.sort_by_key(|change| change.starts_with('-'));
    changes.dedup();
    for change in changes {
        if let Some((parent, name)) = change
            .strip_prefix('-')
            .and_then(|path| path.rsplit_once('.'))
        {
            let parent = document.pointer_mut(&format!("/{}", parent.replace('.', "/")));
            parent
                .and_then(Value::as_object_mut)
                .and_then(|parent| parent.remove(name));
            continue;
        }
        let change = if change == "name" && document.get("title").is_some() {
            "title"
        } else {
            change
        };
        let field = change
            .split('.')
            .fold(&mut document, |value, name| &mut value[name]);
        match (change.rsplit('.').next(), field) {
            (Some("bob"), field) => {
                if field.is_null() {
                    *field = json!({});
                }
            }
            (Some("views"), field) => *field = json!(field.as_i64().unwrap_or(0) + 1),
            (_, Value::Array(items)) => items.push(json!(time)),
            (Some("tags" | "notes"), field) => *field = json!([time]),
            (_, field) => *field = json!(time),
        }
    }
    document
}

/// An entry is `{}`. An element or item is a path of its own, which is `true` if it occurs once.
fn flatten(value: &Value, path: &str) -> Flat {
    let below =
        |name: &dyn std::fmt::Display| format!("{path}.{name}").trim_start_matches('.').to_owned();
    match value {
        Value::Null => Flat::new(),
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, field)| flatten(field, &below(name)))
            .chain([(path.to_owned(), json!({}))])
            .collect(),
        Value::Array(items) => items
            .iter()
            .map(|item| {
                (
                    below(item),
                    json!(items.iter().filter(|other| *other == item).count() == 1),
                )
            })
            .collect(),
        _ => [(path.to_owned(), value.clone())].into(),
    }
}

fn registers(map: &MapState, prefix: &str) -> BTreeMap<String, FieldState> {
    map.iter()
        .flat_map(|(name, _, state)| {
            let path = format!("{prefix}{}", name.escape_ascii());
            match state {
                FieldState::Map(inner) => registers(inner, &format!("{path}.")),
                FieldState::Register(_) => [(path, state.clone())].into(),
                _ => BTreeMap::new(),
            }
        })
        .collect()
}

const ENTRIES: [&str; 2] = ["members.bob", "members.bob.pet"];
const CALLS: [&str; 8] = [
    "edit", "edit", "edit", "edit", "form", "form", "read", "delete",
];
const CHANGES: [&str; 19] = [
    "id",
    "customer",
    "news",
    "name",
    "views",
    "ui.language",
    "ui.size",
    "bob",
    "bob.role",
    "bob.muted",
    "bob.nick",
    "bob.tags",
    "bob.notes",
    "bob.pet.id",
    "bob.pet.kind",
    "-bob",
    "-bob.nick",
    "-bob.pet",
    "-bob.notes",
];

/// Each history ends badly under some simpler rule for defaults.
const HISTORIES: &[&str] = &[
    // Races in a new document, a new entry and a new struct; and a default that a release changes.
    "edit customer; stale edit views",
    "edit; read; new edit bob.nick bob.role; stale new edit bob.muted",
    "edit; read; new edit ui.language; stale new edit ui.size",
    "edit; new edit views",
    // A generated id stays, and a chosen one counts.
    "edit; stale edit",
    "edit bob.pet.id; stale edit bob.pet.id",
    // An assigned alias beats a default under the main name.
    "new edit; edit name",
    // Defaults do not revive a removed entry.
    "edit bob.nick; read; edit -bob; stale new edit news",
    "edit bob.nick; read; edit -bob; stale new edit -bob.nick news",
    "edit bob.nick; read; new edit; stale edit -bob",
    // An entry outlives its last stored field, and unstored defaults need not read back.
    "nick_only; edit -bob.nick",
    "edit; read; delete; stale edit bob.pet.kind; edit",
    // A form stores the defaults of a new entry as defaults, and revives no document.
    "edit; read; edit bob.role; stale form bob.nick",
    "edit; form bob.pet.kind",
    "edit; read; delete; stale form views",
];
