//! Checks that a saved value would read back equal.

use super::Path;
use super::encode::{Field, Fields};
use super::mismatch::Mismatch;
use super::reading::Reading;

/// Says whether the field at a path may read back differently.
type Exemption<'a> = &'a dyn Fn(&Path, &Field) -> bool;

/// Fails at the first field that would not read back as the program has it.
pub(super) fn verify(
    read_back: &Reading,
    wanted: &Fields,
    is_exempt: Exemption<'_>,
) -> Result<(), Mismatch> {
    read_back.names.check_flattened(wanted)?;
    verify_map(&read_back.fields, wanted, &Path::new(), is_exempt)
}

fn verify_map(
    read_back: &Fields,
    wanted: &Fields,
    parent: &Path,
    is_exempt: Exemption<'_>,
) -> Result<(), Mismatch> {
    if let Some(name) = read_back.keys().find(|name| !wanted.contains_key(*name)) {
        return Err(Mismatch::new(WOULD_RETURN).within(name));
    }
    wanted.iter().try_for_each(|(name, field)| {
        let path = || [&parent[..], &[name.clone().into()]].concat();
        let result = match (read_back.get(name), field) {
            (Some(Field::Map(found, _)), Field::Map(fields, _)) => {
                verify_map(found, fields, &path(), is_exempt)
            }
            (Some(Field::Register(found)), Field::Register(leaf)) if found.is_equivalent(leaf) => {
                Ok(())
            }
            (found, _) if found == Some(field) || is_exempt(&path(), field) => Ok(()),
            (None, _) => Err(Mismatch::new(WOULD_VANISH)),
            (_, Field::Extreme(..)) => Err(Mismatch::new(MOVES_ONE_WAY)),
            _ => Err(Mismatch::new(WOULD_DIFFER)),
        };
        result.map_err(|error| error.within(name))
    })
}

const WOULD_RETURN: &str =
    "the removed field would return as its default; make the default `None` or empty";
const WOULD_VANISH: &str = "an empty collection or struct is not stored, so the field would \
    vanish; remove the field, or wrap its type in `Whole<T>`";
const MOVES_ONE_WAY: &str =
    "a `Max` only rises and a `Min` only falls; use `replace`, or first save it as `default()`";
const WOULD_DIFFER: &str = "the field would read back as another value; avoid NaN and nested \
    options, and let counters and collections default to zero or empty";
