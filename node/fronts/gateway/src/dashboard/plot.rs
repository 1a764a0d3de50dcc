//! Plots of the last minutes, as inline SVG.

use std::fmt::Write;

use maud::{Markup, html};

use crate::monitor::{Sample, View, WINDOW};

/// A line with its name. The second line of a plot is dashed.
pub(super) type Series<'a> = (&'a str, Reading<'a>);
type Reading<'a> = &'a dyn Fn(&Sample) -> Option<f64>;

/// Returns a card with the present values of some series, and their plot.
pub(super) fn card(view: &View, title: &str, unit: &str, series: &[Series<'_>]) -> Markup {
    let values = series
        .iter()
        .flat_map(|(_, of)| view.samples.iter().filter_map(|sample| of(sample)));
    let top = round_up(values.fold(1.0, f64::max));
    let span = span(view);
    let latest = view
        .samples
        .back()
        .filter(|_| view.outdated_for().is_none());
    html! {
        figure.card.plot {
            figcaption { h2 { (title) } span.muted { (unit) } }
            dl.values {
                @for (at, (name, of)) in series.iter().enumerate() {
                    div class={ "series-" (at) } {
                        dt { (name) }
                        dd {
                            (latest.and_then(|sample| of(sample))
                                .map_or_else(|| "–".to_owned(), number))
                        }
                    }
                }
            }
            span.axis { (number(top)) }
            svg viewBox="0 0 600 120" preserveAspectRatio="none" role="img"
                aria-label={ (title) " over time, up to " (number(top)) " " (unit) } {
                path.grid d="M0 1H600M0 60H600M0 119H600" {}
                @for (at, (_, of)) in series.iter().enumerate() {
                    path class={ "line series-" (at) } d=(line(view, top, of)) {}
                }
            }
            div.axis.time { span { (span / 60.0) " min ago" } span { "now" } }
        }
    }
}

/// Returns a small plot with a threshold at half of its height.
pub(super) fn against(view: &View, threshold: f64, of: Reading<'_>) -> Markup {
    html! {
        svg.spark viewBox="0 0 600 120" preserveAspectRatio="none" role="img"
            aria-label={ "Over time; the dashed line is " (threshold) } {
            path.grid d="M0 119H600" {}
            path.threshold d="M0 60H600" {}
            path.line.series-0 d=(line(view, 2.0 * threshold, of)) {}
        }
    }
}

/// Returns the seconds that a plot shows: whole minutes, and no more than there are samples for.
fn span(view: &View) -> f64 {
    let oldest = view
        .samples
        .front()
        .map_or(0.0, |sample| sample.age.elapsed().as_secs_f64());
    ((oldest / 60.0).ceil() * 60.0).clamp(60.0, WINDOW.as_secs_f64())
}

fn line(view: &View, top: f64, of: Reading<'_>) -> String {
    let span = span(view);
    let mut path = String::new();
    let mut is_down = false;
    for sample in &view.samples {
        let x = 600.0 * (1.0 - sample.age.elapsed().as_secs_f64() / span);
        let value = of(sample).filter(|_| x >= 0.0);
        if let Some(value) = value {
            let y = 119.0 - 118.0 * (value / top).min(1.0);
            // A lone point gets a length, so that its round caps show. Writing cannot fail.
            let (verb, length) = if is_down { ('L', "") } else { ('M', "h0") };
            write!(path, "{verb}{x:.1} {y:.1}{length}").unwrap_or_default();
        }
        is_down = value.is_some();
    }
    path
}

/// Returns the next 1, 2 or 5 times a power of ten.
fn round_up(value: f64) -> f64 {
    let unit = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 5.0]
        .map(|step| step * unit)
        .into_iter()
        .find(|&bound| bound >= value)
        .unwrap_or(10.0 * unit)
}

fn number(value: f64) -> String {
    match value {
        10_000.0.. => format!("{:.1}k", value / 1_000.0),
        _ if value >= 10.0 || value.fract() == 0.0 => format!("{value:.0}"),
        1.0.. => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}
