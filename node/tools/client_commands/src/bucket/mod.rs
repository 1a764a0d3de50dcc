//! `starling bucket`: creates, shows, changes, empties and drops buckets.

mod defaults;
pub(crate) mod shape;
mod show;

use std::io::{self, IsTerminal};

use anyhow::ensure;
use clap::builder::{ArgPredicate, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};

use super::confirmation::report_change;
use super::exit::{Exit, UsageError};
use super::output::Output;
use defaults::DefaultOptions;
use ring::{NodeId, ReplicaCount};
use shape::ShapeOptions;
use starling::{
    AdminRequest, BucketDetails, BucketProperties, BucketSetting, BucketTtl, Client, Confirmation,
    KeyExpiry, Kind, NewBucket, Shape, Siblings,
};
use views::bucket::{BucketKind, BucketView};
use views::report::ClusterReport;
use views::text::escape;

/// Create, show, change and drop buckets.
#[derive(Debug, Clone, Subcommand)]
pub enum BucketCommand {
    /// Create a bucket. Does nothing if it exists with the same properties.
    ///
    /// After `bucket set` has changed the defaults, only --kind, --n and --key-expiry must match.
    /// Creating a bucket needs a majority of the nodes that own data, counted across all regions.
    ///
    /// To change the kind, or to rename keys, copy the keys into a new bucket while your
    /// application keeps running. (To change only the bucket's name, use `restore --into`.)
    ///
    /// 1: Create the new bucket, and grant the rights on it.
    ///
    /// 2: Feed `starling watch OLD --json --cursor move.cursor --once` to a script that converts
    /// each event, and writes it to the new bucket. The first run prints all keys, and later runs
    /// print what has changed. An event has a state, not a difference, and may arrive twice. So the
    /// script must replace what the new key holds; for a counter, add what is missing. It must also
    /// pass the expiry on, and handle removals and the parts of large keys. If the script fails, or
    /// gets a `reset`, delete the cursor file, empty the new bucket and start again.
    ///
    /// 3: Repeat that until a run is short. Then stop the writers, and repeat it until a run prints
    /// no change.
    ///
    /// 4: Compare exports of both buckets. They read from a quorum, so they reveal a write that the
    /// watch has yet to deliver. Then start the application on the new bucket.
    Create {
        /// The bucket's name: 1 to 255 letters, digits, '.', '_' and '-'.
        name: String,
        /// The kind of data that its keys hold. It cannot be changed later.
        #[arg(long, value_parser = kind_parser(), default_value = "value")]
        #[arg(default_value_if("shape", ArgPredicate::IsPresent, "map"))]
        kind: BucketKind,
        /// Replicas of each key, 1 to 7; the cluster's default if omitted. It cannot be changed
        /// later.
        #[arg(long, value_name = "COUNT")]
        n: Option<u8>,
        /// Let keys of any kind expire as a whole. With 'fixed', the default --ttl counts from the
        /// write that creates a key; with 'renewed', each write starts it again. It cannot be
        /// changed later.
        #[arg(long, value_name = "fixed|renewed")]
        key_expiry: Option<KeyExpiry>,
        /// Declare the shape of its documents, from a file as for `bucket shape`. It is united with
        /// the shape that the bucket has.
        #[arg(long, value_name = "FILE", value_parser = shape::read_shape)]
        shape: Option<Shape>,
        /// Its defaults.
        #[command(flatten)]
        defaults: DefaultOptions,
    },
    /// List all buckets.
    List,
    /// Show the defaults and indexes of a bucket, and estimate its keys and bytes from a sample.
    Show {
        /// The bucket's name.
        name: String,
    },
    /// Change the given defaults of a bucket. Requests can override them.
    ///
    /// --max-size counts one uncompressed copy of the data, plus about 100 bytes for each row, but
    /// no expired or deleted keys. Nodes estimate the size, so a fast writer can overshoot the
    /// limit. `status` warns at 80 %. Backups include the limit.
    ///
    /// If you change back from `--siblings latest`, siblings that were only hidden reappear.
    Set {
        /// The bucket's name.
        name: String,
        /// The defaults to change.
        #[command(flatten)]
        defaults: DefaultOptions,
        /// Change to `--siblings latest`, after which a put deletes the siblings of its key.
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Show, replace or remove the shape of a bucket's documents. No document is changed.
    ///
    /// With a shape, the gateway and the commands give records their types, and refuse a write that
    /// does not fit. A Rust program declares its shape at every start. As JSON, a shape is an
    /// object with a type for each field:
    ///
    /// A register is "text", "json", "boolean", "number", "integer", ["integer", LEAST, MOST] or
    /// ["enum", "Unit", {"WithData": "json"}].
    ///
    /// The merging kinds are "counter", "max", "min", "flag", "disable-flag", ["set", TYPE] and
    /// ["list", TYPE].
    ///
    /// A nested map is an object of fields, or {"*": ENTRY} if its names are data. Add "*names":
    /// TYPE for names that are not text. ["alias", NAME] is an old name of a field, and "untyped" a
    /// field about which two declarations disagree.
    Shape(ShapeOptions),
    /// Delete all keys of a bucket, and keep the bucket. This cannot be undone.
    ///
    /// The bucket keeps its defaults, its shape and the definitions of its indexes. Disk space is
    /// freed in the background. Earlier contexts and cursors are refused afterwards.
    ///
    /// This needs a majority of the owners of every partition, which is both owners with --n 2.
    /// Operation ids from before the command count as new, so a retry can write its key again.
    /// After --end-leases, wait for one time to live before you use those leases again.
    Empty(Deletion),
    /// Delete a bucket with all its keys. This cannot be undone; the name can be used again.
    ///
    /// Access rules belong to the name, so they stay. The cluster remembers the name of every
    /// dropped bucket, up to a limit, so tests should reuse their bucket names.
    ///
    /// This needs the same owners as `bucket empty`. A strong bucket that is created again under
    /// the same name keeps its number of replicas.
    Drop(Deletion),
}

/// A bucket whose keys are to be deleted.
#[derive(Debug, Clone, Args)]
pub struct Deletion {
    /// The bucket's name.
    name: String,
    /// Do not ask for confirmation. Without a terminal, the command needs this.
    #[arg(long)]
    accept_data_loss: bool,
    /// Continue even if clients hold leases in this strong bucket. Their holders notice only later.
    #[arg(long)]
    end_leases: bool,
    /// Continue even if some keys have no majority of owners that answer. Until they are
    /// back, they may serve the old keys and accept writes that are then lost.
    #[arg(long)]
    accept_missing_owners: bool,
}

impl BucketCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        self.carry_out(client, output).await?;
        Ok(Exit::Done)
    }

    async fn carry_out(self, client: &Client, output: Output) -> anyhow::Result<()> {
        match self {
            Self::Create {
                name,
                kind,
                n,
                key_expiry,
                shape,
                defaults,
            } => {
                if shape.is_some() && kind != BucketKind::Of(Kind::Map) {
                    let why = "only maps have a shape; nothing was created: leave out --kind";
                    return Err(UsageError(why.to_owned()).into());
                }
                let mut bucket = kind.create(client, &name);
                if let Some(n) = n {
                    bucket = bucket.n(n);
                }
                if let Some(key_expiry) = key_expiry {
                    bucket = bucket.key_expiry(key_expiry);
                }
                let settings = defaults.settings();
                let bucket = settings
                    .iter()
                    .copied()
                    .fold(bucket, NewBucket::setting)
                    .await?;
                if let Some(shape) = &shape {
                    shape::declare(client, &name, shape, output).await?;
                }
                note_kept_defaults(client, &bucket.name, &settings, output).await;
                note_weaknesses(client, &bucket, output);
                note_missing_voters(client, &bucket, output).await;
                // It exists now, whatever a node says that has not heard of it yet.
                let mut ttl = BucketTtl::default();
                ttl.key_expiry = key_expiry;
                for setting in settings {
                    if let BucketSetting::Ttl(default) = setting {
                        ttl.default = default;
                    }
                }
                let ttl = client.bucket_ttl(&name).await.unwrap_or(ttl);
                show::list(&[BucketView::of(&bucket, ttl)], output)
            }
            Self::List => {
                client.refresh().await?;
                let buckets: Vec<_> = client.topology().buckets().cloned().collect();
                show::list(&BucketView::load(client, buckets).await?, output)
            }
            Self::Show { name } => show::details(client, &name, output).await,
            Self::Shape(options) => options.run(client, output).await,
            Self::Set {
                name,
                defaults,
                accept_data_loss,
            } => {
                set(
                    client,
                    &name,
                    &defaults.settings(),
                    accept_data_loss,
                    output,
                )
                .await
            }
            Self::Empty(deletion) => {
                let name = deletion.confirmed(client, "emptied", output).await?;
                let done = deletion.apply(client.empty_bucket(&name)).await?;
                report_deletion(
                    client,
                    &done,
                    &format!("bucket {name} is empty now"),
                    output,
                )
            }
            Self::Drop(deletion) => {
                let name = deletion.confirmed(client, "dropped", output).await?;
                let done = deletion.apply(client.drop_bucket(&name)).await?;
                report_deletion(client, &done, &format!("bucket {name} is dropped"), output)
            }
        }
    }
}

/// Reports that a bucket was emptied or dropped, and what a node that has missed it can still do.
fn report_deletion(
    client: &Client,
    done: &Confirmation,
    what: &str,
    output: Output,
) -> anyhow::Result<()> {
    report_change(client, done, what, output)?;
    if !done.unconfirmed.is_empty() {
        output.note(format_args!(
            "until then, such a node may serve the old keys, and writes that it accepts are lost"
        ));
    }
    Ok(())
}

impl Deletion {
    fn apply(&self, mut request: AdminRequest<Confirmation>) -> AdminRequest<Confirmation> {
        if self.end_leases {
            request = request.end_leases();
        }
        if self.accept_missing_owners {
            request = request.accept_missing_owners();
        }
        request
    }

    /// Returns the name of the bucket, once the operator has confirmed it.
    async fn confirmed(
        &self,
        client: &Client,
        done: &str,
        output: Output,
    ) -> anyhow::Result<String> {
        let name = self.name.clone();
        if self.accept_data_loss {
            return Ok(name);
        }
        let shown = client.bucket_details(&name).await?;
        let size = client.bucket_size(&name).await;
        let size = size.map_or_else(|_| "size unknown".to_owned(), |size| show::describe(&size));
        let warning = format!("this deletes all of bucket {name} for good ({size})");
        if !io::stdin().is_terminal() {
            let advice = format!("it was not {done}: pass --accept-data-loss to confirm");
            return Err(UsageError(format!("{warning}; {advice}")).into());
        }
        output.note(format_args!("{warning}\ntype its name to confirm:"));
        let answer = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await?;
        let answer = answer.transpose()?.unwrap_or_default();
        ensure!(
            answer.trim() == name,
            "that is not its name; bucket {name} was not {done}"
        );
        let present = client.bucket_details(&name).await?;
        ensure!(
            present.since_ms == shown.since_ms,
            "bucket {name} was emptied or created again while this command waited; it was not \
             {done}: check `starling bucket show {name}`, and repeat the command"
        );
        Ok(name)
    }
}

async fn set(
    client: &Client,
    name: &str,
    settings: &[BucketSetting],
    accepts_data_loss: bool,
    output: Output,
) -> anyhow::Result<()> {
    if settings.is_empty() {
        let message = "no default was named; nothing was changed: see `starling bucket set --help`";
        return Err(UsageError(message.to_owned()).into());
    }
    if settings.contains(&BucketSetting::Siblings(Siblings::Latest))
        && !accepts_data_loss
        && client.bucket_details(name).await?.properties.siblings != Siblings::Latest
    {
        let message = "with `--siblings latest`, reads show one sibling and the next put deletes \
                       the others; nothing was changed: pass --accept-data-loss to confirm";
        return Err(UsageError(message.to_owned()).into());
    }
    let done = client.set_bucket(name, settings).await?;
    let settings: Vec<_> = settings.iter().map(ToString::to_string).collect();
    let what = format!("bucket {name} has {}", settings.join(" "));
    report_change(client, &done, &what, output)?;
    // The change is made, so it does not matter if this fails.
    if let Ok(details) = client.bucket_details(name).await {
        note_weaknesses(client, &details.properties, output);
    }
    Ok(())
}

/// Says so if a bucket existed already, and has kept defaults that were set since its creation.
async fn note_kept_defaults(client: &Client, name: &str, wanted: &[BucketSetting], output: Output) {
    if wanted.is_empty() {
        return;
    }
    let Ok(BucketDetails {
        properties,
        ttl,
        max_size,
        ..
    }) = client.bucket_details(name).await
    else {
        return;
    };
    let is_in_effect = |setting: &&BucketSetting| match **setting {
        BucketSetting::R(r) => r.is_none_or(|r| r == properties.r),
        BucketSetting::W(w) => w.is_none_or(|w| w == properties.w),
        BucketSetting::Durability(durability) => durability == properties.durability,
        BucketSetting::Ttl(wanted) => wanted == ttl,
        BucketSetting::Sloppy(sloppy) => sloppy == properties.sloppy,
        BucketSetting::Siblings(siblings) => siblings == properties.siblings,
        BucketSetting::MaxSize(wanted) => wanted == max_size,
    };
    for setting in wanted.iter().filter(|setting| !is_in_effect(setting)) {
        output.note(format_args!(
            "note: the bucket exists and did not get {setting}; `starling bucket set` changes it"
        ));
    }
}

/// Says so if the first strong bucket with its n waits for nodes. Its owners vote only when all
/// have met: one that has lost its disk must not pass for a new one.
async fn note_missing_voters(client: &Client, bucket: &BucketProperties, output: Output) {
    let is_alike = |other: &&BucketProperties| {
        other.is_strong() && other.n == bucket.n && other.name != bucket.name
    };
    if !bucket.is_strong() || client.topology().buckets().any(|bucket| is_alike(&bucket)) {
        return;
    }
    let Ok(cluster) = ClusterReport::collect(client).await else {
        return output
            .note("note: its keys can be used when all their owners have been up together");
    };
    let members = cluster.members().iter();
    let down = members.filter(|member| !member.reachable && cluster.owns_data(NodeId(member.node)));
    for member in down {
        output.note(format_args!(
            "warning: the strong keys that {} owns fail until it is back, because their owners \
             vote only after all have met once: start it, or see `starling ring replace`",
            escape(member.name.as_bytes())
        ));
    }
}

/// Says so if the cluster is too small for the bucket, or its reads can miss its writes.
fn note_weaknesses(client: &Client, bucket: &BucketProperties, output: Output) {
    let Ok(n) = ReplicaCount::new(bucket.n) else {
        return;
    };
    let owners = client.topology().ring().layout().width(n);
    if owners < usize::from(n) {
        output.note(format_args!(
            "each key has only {owners} of its {n} replicas until more nodes join the ring"
        ));
    }
    let r = usize::from(BucketView::of(bucket, BucketTtl::default()).r);
    let w = usize::from(bucket.w);
    if r.max(w) > owners {
        output.note(format_args!(
            "warning: until then, requests that need {} replicas fail",
            r.max(w)
        ));
    } else if r + w <= owners {
        output.note(format_args!(
            "note: with r = {r} and w = {w} of {owners}, a read can miss an acknowledged write"
        ));
    }
}

/// Parses the name of a kind. `--help` lists all names.
pub(crate) fn kind_parser() -> impl TypedValueParser<Value = BucketKind> {
    let names = PossibleValuesParser::new(BucketKind::names());
    names.map(|name| name.parse().map_or(BucketKind::Strong, BucketKind::Of))
}
