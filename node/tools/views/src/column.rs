//! The names of the columns of a table, as paths to the fields of a document.
//!
//! ```text
//!   address.zip     the field zip of the map address
//!   Avg. price      one field: a dot beside a space or a bracket does not nest
//!   No.             one field: the text is no path
//!   PM2\.5          one field, PM2.5
//!   from\to         one field: a backslash is an escape only before a dot
//!   dir\\.size      the field size of the map dir\
//!   a (b)\&.c       the field c of the map a (b): beside a dot, \& stands for nothing
//! ```
//!
//! People write headings without paths in mind, so these rules are milder than those of
//! `FieldPath`.

use starling::wire::{MAX_DEPTH, MAX_FIELD_NAME};

/// Returns the names that lead to the field of a column, outermost first.
pub fn path_of(column: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut name = String::new();
    let mut pieces = column.split('.').peekable();
    while let Some(piece) = pieces.next() {
        let Some(next) = pieces.peek() else {
            name.push_str(piece);
            break;
        };
        let backslashes = piece.len() - piece.trim_end_matches('\\').len();
        name.push_str(&piece[..piece.len() - backslashes.div_ceil(2)]);
        let is_prose = piece.ends_with(binds_dot) || next.starts_with(binds_dot);
        if backslashes % 2 == 1 || (is_prose && backslashes == 0) {
            name.push('.');
        } else {
            names.push(name.strip_suffix(NOTHING).unwrap_or(&name).to_owned());
            name.clear();
        }
    }
    names.push(name);
    for name in names.iter_mut().skip(1) {
        *name = name.strip_prefix(NOTHING).unwrap_or(name).to_owned();
    }
    let is_valid = |name: &String| (1..=MAX_FIELD_NAME).contains(&name.len());
    if names.len() <= MAX_DEPTH && names.iter().all(is_valid) {
        names
    } else {
        vec![column.to_owned()]
    }
}

/// Returns the column of a field, with escapes only if [`path_of`] needs them.
pub fn column_of<N: AsRef<str>>(path: &[N]) -> String {
    let names = Vec::from_iter(path.iter().map(AsRef::as_ref));
    let plain = names.join(".");
    if path_of(&plain) == names {
        return plain;
    }
    let mut column = String::new();
    for (index, name) in names.iter().enumerate() {
        let opens = index > 0 && (name.starts_with(binds_dot) || name.starts_with(NOTHING));
        let closes =
            index + 1 < names.len() && (name.ends_with(binds_dot) || name.ends_with(NOTHING));
        let [before, after] = [opens, closes].map(|is_needed| if is_needed { NOTHING } else { "" });
        for (at, piece) in format!("{before}{name}{after}").split('.').enumerate() {
            if index + at > 0 {
                let backslashes = column.len() - column.trim_end_matches('\\').len();
                column.push_str(&"\\".repeat(backslashes + usize::from(at > 0)));
                column.push('.');
            }
            column.push_str(piece);
        }
    }
    column
}

/// Whether a dot beside this character belongs to a name.
fn binds_dot(letter: char) -> bool {
    letter.is_whitespace() || "()[]{}".contains(letter)
}

/// Keeps a dot that nests away from a space or a bracket.
const NOTHING: &str = "\\&";

#[cfg(test)]
mod tests {
    use super::{column_of, path_of};

    #[test]
    fn a_heading_is_split_only_at_dots_between_names() {
        for (heading, path) in [
            ("address.zip", &["address", "zip"][..]),
            ("Avg. price", &["Avg. price"]),
            ("Size (in.)", &["Size (in.)"]),
            ("[dbo].[id]", &["[dbo].[id]"]),
            ("U.S. state", &["U", "S. state"]),
            ("No.", &["No."]),
            ("a..b", &["a..b"]),
            (r"PM2\.5", &["PM2.5"]),
            (r"from\to", &[r"from\to"]),
            (r"\\server\x41", &[r"\\server\x41"]),
            (r"dir\\.size", &[r"dir\", "size"]),
            (r"a.No\.", &["a", "No."]),
            (r"a (b)\&.c", &["a (b)", "c"]),
        ] {
            assert_eq!(path_of(heading), path);
            assert_eq!(column_of(path), heading);
        }
    }

    #[test]
    fn every_short_path_of_special_characters_comes_back_from_its_column() {
        let letters = ["", "a", ".", "\\", " ", "\\&"];
        let mut names = Vec::new();
        for (first, second) in letters.iter().flat_map(|&a| letters.map(|b| (a, b))) {
            names.extend(
                letters[1..]
                    .iter()
                    .map(|third| [first, second, third].concat()),
            );
        }
        for outer in &names {
            assert_eq!(path_of(&column_of(&[outer])), [outer.as_str()]);
            for inner in &names {
                let path = [outer.as_str(), inner, outer];
                assert_eq!(path_of(&column_of(&path)), path);
            }
        }
    }
}
