//! Keeps a save from growing its document beyond the limit of one read. This client could still
//! read such a document in slices, but the gateway and the command line could not.

use super::mismatch::dotted;
use crate::answers::{FieldState, MapState};
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use wire::{Edit, Key};

/// The bytes of some rows, as a node counts them.
#[derive(Default)]
struct Size {
    bytes: usize,
    of_counters: usize,
}

pub(crate) fn check_size(
    target: &KeyTarget,
    stored: &MapState,
    edits: &[Edit],
) -> Result<(), Error> {
    check_document_size(&target.bucket, &target.key, stored, edits)
}

/// Checks the size of a document as a save does, for a program that builds its edits itself.
///
/// # Errors
/// [`ErrorKind::TooLarge`] if the edits grow the document, and leave it over the limit of one read.
pub fn check_document_size(
    bucket: &str,
    key: &Key,
    stored: &MapState,
    edits: &[Edit],
) -> Result<(), Error> {
    let per_row = ROW_OVERHEAD + key.partition.len() + key.sort.len();
    let size_of = |map: &MapState| {
        let mut size = Size::default();
        size.add_map(map, per_row);
        size.bytes - size.of_counters.min(SPARE_FOR_COUNTERS)
    };
    let mut saved = stored.clone();
    saved.apply(edits);
    let bytes = size_of(&saved);
    if bytes <= MAX_BYTES || bytes <= size_of(stored) {
        return Ok(());
    }
    let fields = saved.iter().map(|(name, _, state)| {
        let mut size = Size::default();
        size.add_field(name, state, per_row);
        (size.bytes, &name[..])
    });
    let (of_field, name) = fields.max().unwrap_or_default();
    let name = dotted(&[name.to_vec().into()]);
    let message = format!(
        "document {key} in bucket {bucket} would take {bytes} bytes, and the limit is {MAX_BYTES}; \
         nothing was changed: shrink its largest field, `{name}` ({of_field} bytes), or move that \
         to keys of its own"
    );
    Err(Error::local(ErrorKind::TooLarge, message))
}

impl Size {
    fn add_map(&mut self, map: &MapState, per_row: usize) {
        for (name, _, state) in map.iter() {
            self.add_field(name, state, per_row);
        }
    }

    fn add_field(&mut self, name: &[u8], state: &FieldState, per_row: usize) {
        // The key of every row repeats the path.
        let per_row = per_row + name.len() + NAME_OVERHEAD;
        self.bytes += match state {
            FieldState::Map(map) => return self.add_map(map, per_row),
            FieldState::Register(Some(value)) => per_row + value.len(),
            FieldState::Set(all) | FieldState::Value(all) => {
                all.iter().map(|bytes| per_row + bytes.len()).sum()
            }
            FieldState::List(items) => items
                .iter()
                .map(|item| {
                    per_row + item.position.as_bytes().len().max(NEW_POSITION) + item.value.len()
                })
                .sum(),
            FieldState::Counter(_) => {
                self.of_counters += per_row + SHARE;
                per_row + SHARE
            }
            _ => per_row + size_of::<i64>(),
        };
    }
}

/// The rows that a node returns for one read, and its additional room for those of counters.
const MAX_BYTES: usize = 4 << 20;
const SPARE_FOR_COUNTERS: usize = MAX_BYTES / 8 * 5;
/// The fixed parts of a row's key and of one version, in a bucket whose keys expire.
const ROW_OVERHEAD: usize = 104;
const NAME_OVERHEAD: usize = 3;
const NEW_POSITION: usize = 32;
const SHARE: usize = 48;
