//! The values that a benchmark writes.
//!
//! Equal values would compress to almost nothing, which hides the cost of compaction. So each value
//! is random, apart from a short mark by which a later benchmark recognises it.

use bytes::Bytes;

/// Makes values of one size.
#[derive(Debug)]
pub(super) struct Values {
    /// The value that every write gets, if they are to be equal.
    fixed: Bytes,
    are_equal: bool,
}

impl Values {
    pub(super) fn new(size: usize, are_equal: bool) -> Self {
        Self {
            fixed: fixed_text().take(size).collect::<String>().into(),
            are_equal,
        }
    }

    pub(super) fn size(&self) -> usize {
        self.fixed.len()
    }

    pub(super) fn draw(&self) -> Bytes {
        if self.are_equal {
            return self.fixed.clone();
        }
        let mut value = self.fixed.to_vec();
        let rest = value.get_mut(MARK..).unwrap_or_default();
        fastrand::fill(rest);
        // Printable, and still without the repetitions that LZ4 would find.
        rest.iter_mut().for_each(|byte| *byte = b'0' + *byte % 64);
        value.into()
    }
}

/// Whether a benchmark could have written this value.
pub(super) fn is_own_value(value: &[u8]) -> bool {
    let mut mark = value.iter().zip(fixed_text()).take(MARK);
    mark.all(|(byte, own)| char::from(*byte) == own)
}

fn fixed_text() -> impl Iterator<Item = char> {
    let mut random = fastrand::Rng::with_seed(1);
    std::iter::repeat_with(move || random.alphanumeric())
}

/// The bytes with which all values begin.
const MARK: usize = 6;

#[cfg(test)]
mod tests {
    use super::{Values, is_own_value};

    #[test]
    fn values_differ_unless_they_are_to_be_equal_and_are_recognised() {
        let (random, equal) = (Values::new(100, false), Values::new(100, true));
        assert_ne!(random.draw(), random.draw());
        assert_eq!(equal.draw(), equal.draw());
        for values in [random, equal, Values::new(3, false)] {
            assert!(is_own_value(&values.draw()) && values.draw().len() == values.size());
        }
        assert!(!is_own_value(b"a customer"));
    }
}
