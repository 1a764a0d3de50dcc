//! Progress bars, drawn on stderr if it is a terminal.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// Draws a bar for `length` steps, or a plain counter if the length is unknown.
pub(crate) fn draw(length: Option<u64>, template: &str) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(length, ProgressDrawTarget::stderr());
    let style = ProgressStyle::with_template(template);
    bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// Restarts the estimate of the remaining time, so that the work of an earlier run does not count
/// towards the speed of this one.
pub(crate) fn reset_estimate(bar: &ProgressBar) {
    // The bar samples its position only now and then: draw the current one first.
    bar.tick();
    bar.reset_eta();
}

#[cfg(test)]
mod tests {
    use super::{draw, reset_estimate};

    #[test]
    fn work_of_an_earlier_run_does_not_count_as_speed() {
        let bar = draw(Some(1_000_000), "{bar} {eta}");
        (1..=900_000).for_each(|position| bar.set_position(position));
        assert!(bar.per_sec() > 1_000.0);
        reset_estimate(&bar);
        assert!(bar.per_sec() < 1.0, "{}", bar.per_sec());
    }
}
