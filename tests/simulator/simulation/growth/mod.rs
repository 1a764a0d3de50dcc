//! Growth tests. Each runs one job on one partition at two sizes, and compares counts of the work.

mod duplicates;
mod mixed_data;
mod refills;

use simulator::step_cluster::Costs;

/// The smaller size. It is several times as much as a page or a pull of these tests holds.
const SMALL: usize = 2_000;

/// Asserts that a job ten times as large costs at most a third more for each row, and that its
/// largest message is at most a third larger.
fn assert_linear(job: impl Fn(usize) -> Costs) {
    let (small, large) = (job(SMALL), job(10 * SMALL));
    println!("{small:?}\n{large:?}");
    for (what, expected, found) in [
        ("rows read", 10 * small.rows_read, large.rows_read),
        (
            "bytes written",
            10 * small.bytes_written,
            large.bytes_written,
        ),
        ("bytes sent", 10 * small.bytes_sent, large.bytes_sent),
        (
            "largest message",
            small.largest_message,
            large.largest_message,
        ),
    ] {
        assert!(
            3 * found <= 4 * expected,
            "{what}: {found} instead of {expected}"
        );
    }
}
