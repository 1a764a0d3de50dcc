//! Draws the latency of each request around a kill, as SVG.

use std::ops::Range;

use super::Sample;
use super::workload::ROWS;

pub(super) fn draw(samples: &[Sample]) -> String {
    let x_of = |at: f64| LEFT + WIDTH * (at - SECONDS.start) / (SECONDS.end - SECONDS.start);
    // From 0.1 ms to 10 s.
    let y_of = |ms: f64| BOTTOM - HEIGHT * (ms.max(0.1).log10() + 1.0) / 5.0;
    let mut svg = "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 900 360' font-size='12' \
                   font-family='sans-serif'>\n<rect width='900' height='360' fill='white'/>\n"
        .to_owned();
    for ms in [1.0, 10.0, 100.0, 1_000.0, 10_000.0] {
        let y = y_of(ms);
        svg += &format!(
            "<path d='M{LEFT} {y:.0}h{WIDTH}' stroke='#ddd'/>\
             <text x='{LEFT}' dx='-6' y='{y:.0}' dy='4' text-anchor='end'>{ms} ms</text>\n"
        );
    }
    for (at, label) in [
        (-1.0, "-1 s"),
        (0.0, "kill -9"),
        (1.0, "1 s"),
        (2.0, "2 s"),
        (3.0, "3 s"),
    ] {
        let x = x_of(at);
        svg += &format!(
            "<path d='M{x:.0} {BOTTOM}v-{HEIGHT}' stroke='#ddd'/>\
             <text x='{x:.0}' y='{BOTTOM}' dy='18' text-anchor='middle'>{label}</text>\n"
        );
    }
    for (place, ((title, kinds), colour)) in ROWS.iter().zip(COLOURS).enumerate() {
        let (x, y) = (LEFT + WIDTH + 20.0, 40 + 22 * place);
        let mut dots = format!("M{x} {y}h0");
        for sample in samples.iter().filter(|it| kinds.contains(&it.kind)) {
            if SECONDS.contains(&sample.at) {
                dots += &format!("M{:.0} {:.0}h0", x_of(sample.at), y_of(sample.took_ms));
            }
        }
        svg += &format!(
            "<path d='{dots}' stroke='{colour}' stroke-width='5' stroke-linecap='round'/>\n\
             <text x='{x}' dx='10' y='{y}' dy='4'>{title}</text>\n"
        );
    }
    svg + "</svg>\n"
}

const SECONDS: Range<f64> = -2.0..4.0;
const LEFT: f64 = 70.0;
const WIDTH: f64 = 560.0;
const BOTTOM: f64 = 325.0;
const HEIGHT: f64 = 305.0;
const COLOURS: [&str; ROWS.len()] = [
    "#0072b2", "#56b4e9", "#d55e00", "#e69f00", "#009e73", "#000000", "#cc79a7", "#999999",
];
