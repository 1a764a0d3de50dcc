//! Decisions of the client that an operator should know about.

use std::fmt;
use std::sync::Arc;

use ring::{FormingId, Region};

/// An event that fails no operation, but may be unintended. The client logs a warning, and calls
/// [`ClientBuilder::on_notice`](crate::ClientBuilder::on_notice).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// The cluster has formed again, and has none of its former data. The client has forgotten its
    /// map, and goes on with the new cluster. Old contexts, sessions and watches fail. The versions
    /// of strong keys start over, so read those keys again.
    FormedAgain {
        /// The forming that the client used before.
        old: FormingId,
        /// The cluster instance that the client uses now.
        new: FormingId,
    },
    /// A seed leads to another forming than most seeds do. The client does not use it.
    ForeignSeed {
        /// The seed.
        seed: String,
    },
    /// No region was named, and an earlier seed in an unknown region has not answered. The client
    /// stays in the region of the seed that has answered, which may be far away.
    RegionOfSeed {
        /// The seed.
        seed: String,
        /// The seed's region.
        region: Region,
    },
    /// The client's region is joining or has left, and so lacks data. Another region serves the
    /// requests.
    OtherRegion {
        /// The client's region.
        home: Region,
        /// The region that serves it.
        serving: Region,
    },
    /// The type of a document has a problem. A client reports each problem once.
    Document(DocumentProblem),
    /// An index was created without the usual protection, so its finds may miss documents.
    UncheckedIndex {
        /// The bucket's name.
        bucket: String,
        /// The name of the index.
        name: String,
        /// The cause.
        reason: &'static str,
    },
    /// Two declarations of a bucket's [shape](crate::NewBucket::documents) disagree about some
    /// fields, which are untyped now.
    ShapeConflict {
        /// The bucket's name.
        bucket: String,
        /// The paths of the fields.
        fields: Vec<String>,
    },
    /// A bucket was created or confirmed, but the declared shape may not have been stored.
    ShapeSkipped {
        /// The bucket's name.
        bucket: String,
        /// The error.
        reason: String,
    },
}

/// A part of a type that does not work in a [document](crate::Documents::check).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct DocumentProblem {
    /// The name of the document's type.
    pub type_name: &'static str,
    /// The path of the field, with `*` for any key of a map. Empty for the document itself.
    pub path: String,
    /// A description of the problem and its remedy.
    pub advice: String,
}

impl DocumentProblem {
    pub(crate) fn new(type_name: &'static str, path: String, advice: &str) -> Self {
        Self {
            type_name,
            path,
            advice: advice.to_owned(),
        }
    }
}

impl fmt::Display for DocumentProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            write!(f, "field `{}` of ", self.path)?;
        }
        write!(f, "the document type {}: {}", self.type_name, self.advice)
    }
}

/// Who is told of a client's notices, beside the log.
#[derive(Clone, Default)]
pub(crate) struct NoticeListener(pub(crate) Option<Arc<Listen>>);

type Listen = dyn Fn(&Notice) + Send + Sync;

impl NoticeListener {
    pub(crate) fn report(&self, notice: &Notice) {
        tracing::warn!("{notice}");
        if let Some(listener) = &self.0 {
            listener(notice);
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Document(problem) => problem.fmt(f),
            Self::FormedAgain { old, new } => write!(
                f,
                "the cluster has formed again (instance {new}, before {old}) and has none of its \
                 former data; this client continues with the new cluster, which refuses the \
                 contexts, sessions and cursors of the old cluster"
            ),
            Self::ForeignSeed { seed } => write!(
                f,
                "the seed {seed} and most other seeds belong to clusters that formed separately, \
                 so this seed is not used: see `starling status`"
            ),
            Self::RegionOfSeed { seed, region } => write!(
                f,
                "this client stays in region {region}, because the seed {seed} answered first; \
                 that region may be far away: name the client's own with region= in the URL"
            ),
            Self::UncheckedIndex {
                bucket,
                name,
                reason,
            } => write!(
                f,
                "the index {name} of bucket {bucket} is created, but its finds may miss documents: \
                 {reason}"
            ),
            Self::ShapeConflict { bucket, fields } => write!(
                f,
                "another declaration gives these fields of bucket {bucket} other types, so the \
                 gateway and the commands no longer check them, and records show them as if the \
                 bucket had no shape: {}. Once all programs agree, set the right shape with \
                 `starling bucket shape {bucket} --replace FILE`",
                fields.join(", ")
            ),
            Self::ShapeSkipped { bucket, reason } => write!(
                f,
                "bucket {bucket} can be used, but its shape was skipped, so the gateway and the \
                 commands may not know the types of its fields: {reason}"
            ),
            Self::OtherRegion { home, serving } => write!(
                f,
                "region {home} does not have all data, so this client uses region {serving} for now"
            ),
        }
    }
}

impl fmt::Debug for NoticeListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NoticeListener({})", self.0.is_some())
    }
}
