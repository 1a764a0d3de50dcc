//! The shape of a bucket's documents. Nodes keep it for the gateway and the commands, and never
//! apply it, so that no shape can refuse the write of a running program.

use serde::{Deserialize, Serialize};

use super::{BucketError, BucketRecord};
use wire::{Kind, MAX_SHAPE, MAX_SHAPES, Shape};

/// Ballots decide one change after the other, so the greater value is the later one.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct DeclaredShape {
    revision: u64,
    json: Option<String>,
}

impl BucketRecord {
    /// Returns the JSON of the bucket's shape.
    pub fn shape(&self) -> Option<&str> {
        self.shape.json.as_deref()
    }

    /// Unites the bucket's shape with another. The shapes of all buckets have `total` bytes so far.
    pub(super) fn unite_shape(&mut self, json: &str, total: usize) -> Result<(), BucketError> {
        let known = self.shape().map(parse).transpose()?;
        let united = known.into_iter().fold(parse(json)?, Shape::united);
        self.set_shape(Some(&united), total)
    }

    pub(super) fn replace_shape(
        &mut self,
        json: Option<&str>,
        total: usize,
    ) -> Result<(), BucketError> {
        self.set_shape(json.map(parse).transpose()?.as_ref(), total)
    }

    fn set_shape(&mut self, shape: Option<&Shape>, total: usize) -> Result<(), BucketError> {
        let json = shape.map(Shape::to_string);
        if json == self.shape.json {
            return Ok(());
        }
        let (name, bytes) = (&self.name, json.as_ref().map_or(0, String::len));
        let (problem, advice) = if self.kind != Kind::Map {
            let kind = self.kind_name();
            let problem = format!("bucket {name} has kind {kind}, whose keys have no fields");
            (problem, "use a bucket of kind map")
        } else if bytes > MAX_SHAPE {
            let problem = format!("the shape would have {bytes} bytes; the limit is {MAX_SHAPE}");
            (problem, "declare fewer fields")
        } else if total - self.shape().map_or(0, str::len) + bytes > MAX_SHAPES {
            let problem = format!("the shapes of all buckets would exceed {MAX_SHAPES} bytes");
            (problem, "remove another bucket's shape first")
        } else {
            let revision = self.shape.revision.saturating_add(1);
            self.shape = DeclaredShape { revision, json };
            return Ok(());
        };
        let reason = format!("{problem}; the shape was not changed: {advice}");
        Err(BucketError::Unsuitable { reason })
    }
}

fn parse(json: &str) -> Result<Shape, BucketError> {
    json.parse::<Shape>().map_err(|error| {
        let reason = error.to_string();
        BucketError::Unsuitable { reason }
    })
}

#[cfg(test)]
mod tests {
    use crate::service::cluster::{BucketProperties, BucketStamp, Buckets};
    use ring::{NodeId, ReplicaCount};
    use wire::{BucketChange, Kind, MAX_SHAPE, MAX_SHAPES};

    const STAMP: BucketStamp = BucketStamp {
        wall_ms: 0,
        node: NodeId(1),
    };

    fn declare(buckets: &mut Buckets, name: &str, field: &str) -> bool {
        let properties = BucketProperties::new(Kind::Map, ReplicaCount::DEFAULT);
        buckets.create(name, properties, STAMP).unwrap();
        let change = BucketChange::UniteShape(format!(r#"{{"{field}": "text"}}"#));
        buckets.change(name, &change, STAMP).is_ok()
    }

    #[test]
    fn a_stale_record_does_not_bring_a_removed_shape_back() {
        let mut stale = Buckets::default();
        assert!(declare(&mut stale, "b", "y") && declare(&mut stale, "b", "x"));
        let united = stale.find("b").unwrap().shape();
        assert_eq!(united, Some(r#"{"x":"text","y":"text"}"#));
        let mut current = stale.clone();
        let removal = BucketChange::ReplaceShape(None);
        current.change("b", &removal, STAMP).unwrap();
        let mut received: Buckets = rmp_serde::from_slice(&wire::encode_own(&current)).unwrap();
        received.join(&stale).unwrap();
        assert_eq!(received, current);
    }

    #[test]
    fn shapes_leave_room_in_the_state() {
        let (mut buckets, field) = (Buckets::default(), "x".repeat(MAX_SHAPE - 12));
        let most = MAX_SHAPES / MAX_SHAPE;
        let declared = (0..10 * most).filter(|at| declare(&mut buckets, &at.to_string(), &field));
        assert_eq!(declared.count(), most);
        assert!(!declare(&mut buckets, "0", "another"));
    }
}
