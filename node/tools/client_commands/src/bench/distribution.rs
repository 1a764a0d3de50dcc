//! Which keys the operations of a benchmark choose.

use clap::ValueEnum;

/// How popular each key is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Distribution {
    /// All keys are equally likely.
    Uniform,
    /// By Zipf's law with the exponent 0.99, as in YCSB: the first keys are the most popular.
    Zipf,
    /// Like `zipf`, but the newest keys are the most popular.
    Latest,
}

impl Distribution {
    /// Draws one of `keys` numbers.
    pub(super) fn draw(self, keys: u64, random: &mut fastrand::Rng) -> u64 {
        match self {
            Self::Uniform => random.u64(..keys),
            Self::Zipf => zipf(keys, random.f64()),
            Self::Latest => keys - 1 - zipf(keys, random.f64()),
        }
    }
}

/// Inverts the integral of the law, which needs no table. That makes the first rank a tenth too
/// popular, the second 2 %, and the others less than 1 %.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "it is a rank"
)]
fn zipf(keys: u64, uniform: f64) -> u64 {
    const POWER: f64 = 1.0 - 0.99;
    let low = 0.5_f64.powf(POWER);
    let high = (keys as f64 + 0.5).powf(POWER);
    let rank = (low + uniform * (high - low)).powf(1.0 / POWER).round();
    (rank as u64).clamp(1, keys) - 1
}

#[cfg(test)]
mod tests {
    use super::Distribution;

    #[test]
    fn the_popular_keys_get_their_share_by_zipfs_law() {
        let weight = |ranks: u32| {
            (1..=ranks)
                .map(|rank| f64::from(rank).powf(-0.99))
                .sum::<f64>()
        };
        let mut random = fastrand::Rng::with_seed(1);
        for (distribution, top) in [
            (Distribution::Zipf, 0..100),
            (Distribution::Latest, 9_900..10_000),
        ] {
            let drawn = (0..100_000).map(|_| distribution.draw(10_000, &mut random));
            let share = drawn.filter(|rank| top.contains(rank)).count() as f64 / 1e5;
            assert!(
                (share - weight(100) / weight(10_000)).abs() < 0.01,
                "{share}"
            );
            assert_eq!(distribution.draw(1, &mut random), 0);
        }
    }
}
