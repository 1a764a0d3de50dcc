//! Draws latency, memory and disk space over the phases of the drill, as SVG.

use crate::recorder::Sample;

pub fn draw(samples: &[Sample]) -> String {
    let x_of = |second: usize| LEFT + WIDTH * second as f64 / samples.len().max(1) as f64;
    let mut svg = "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 900 540' font-size='12' \
                   font-family='sans-serif'>\n<rect width='900' height='540' fill='white'/>\n"
        .to_owned();
    let mut second = 0;
    for (index, phase) in samples.chunk_by(|a, b| a.phase == b.phase).enumerate() {
        let (x, name) = (x_of(second), phase[0].phase);
        // Names stand at different heights, because a phase can be narrower than its name.
        let y = 14 + index % 4 * 14;
        svg += &format!(
            "<path d='M{x:.0} {y}V510' stroke='#ccc'/><text x='{x:.0}' y='{y}'>{name}</text>\n"
        );
        second += phase.len();
    }
    let figures = |figure: fn(&Sample) -> f64| samples.iter().map(figure).collect::<Vec<_>>();
    for (title, bottom, values) in [
        ("p99, ms", 210.0, figures(|sample| sample.p99_ms)),
        ("memory, MB", 360.0, figures(|sample| sample.memory_mb)),
        ("disk, MB", 510.0, figures(|sample| sample.disk_mb)),
    ] {
        let most = values.iter().copied().fold(1.0, f64::max);
        let points = values.iter().enumerate().map(|(second, value)| {
            format!("{:.1},{:.0} ", x_of(second), bottom - HEIGHT * value / most)
        });
        svg += &format!(
            "<path d='M{LEFT} {bottom}h{WIDTH}' stroke='#888'/>\n\
             <polyline fill='none' stroke='#1f6feb' points='{}'/>\n",
            points.collect::<String>()
        );
        for (label, part) in [("0", 0.0), (title, 0.5), (&format!("{most:.0}"), 1.0)] {
            let y = bottom - HEIGHT * part;
            svg += &format!("<text x='{LEFT}' dx='-6' y='{y}' text-anchor='end'>{label}</text>\n");
        }
    }
    let (x, minutes) = (LEFT + WIDTH, second as f64 / 60.0);
    svg + &format!("<text x='{x}' y='530' text-anchor='end'>{minutes:.0} minutes</text>\n</svg>\n")
}

const LEFT: f64 = 90.0;
const WIDTH: f64 = 770.0;
const HEIGHT: f64 = 130.0;
