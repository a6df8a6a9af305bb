//! The charts of the members' histories on the web console's overview page. All axes begin at zero, and a line
//! ends where a step has no value.

use std::ops::RangeInclusive;

use aspen_api::{ApiError, invalid};
use aspen_console::Point;
use aspen_console::limits::{HISTORY_POINTS, HISTORY_STEPS_MS};
use aspen_console_ui::text::visible;
use aspen_console_ui::{notice, tabs};
use maud::{Markup, html};
use net_console::{age, size};

use super::{ChartedMember, UNKNOWN, amount, milliseconds};

/// For each timeline, its name in the address and its title.
const SPANS: [(&str, &str); HISTORY_STEPS_MS.len()] =
    [("15m", "15 minutes"), ("3h", "3 hours"), ("24h", "24 hours")];
/// Steps that a chart has at least, however young the cluster is.
const LEAST_STEPS: u64 = 6;

type Measure = fn(&Point) -> Option<u64>;
/// Makes one value of those of two lines.
type Combine = fn(u64, u64) -> u64;

#[derive(Clone, Copy)]
enum Unit {
    Rate,
    Microseconds,
    Bytes,
    Count,
}

impl Unit {
    fn show(self, value: u64) -> String {
        match self {
            Self::Rate => format!("{}/s", amount(value as f64 / 1e3)),
            Self::Microseconds => milliseconds(value as f64 / 1e3),
            Self::Bytes => size(value),
            Self::Count => amount(value as f64),
        }
    }

    /// A round number above a value, whose half is round too.
    fn ceiling(self, value: u64) -> u64 {
        let unit = match self {
            Self::Bytes => 1 << (value.max(1 << 10).ilog2() / 10 * 10),
            Self::Rate | Self::Microseconds => 100,
            Self::Count => 1,
        };
        let round =
            (0..18).flat_map(|digits| [2, 4, 6, 8, 10].map(|first| first * 10_u64.pow(digits)));
        round.map(|it| it.saturating_mul(unit)).find(|it| *it > value).unwrap_or(u64::MAX)
    }
}

/// The charts with a line for each member: title, the meaning of the headline, and how to get the values.
const OF_MEMBERS: [(&str, &str, Unit, Measure, Combine); 5] = [
    ("Requests", "total", Unit::Rate, |it| Some(it.request_rate), u64::saturating_add),
    ("Read latency", "p99", Unit::Microseconds, |it| it.read_p99_us, u64::max),
    ("Write latency", "p99", Unit::Microseconds, |it| it.write_p99_us, u64::max),
    ("Keys and files", "most", Unit::Bytes, |it| it.stored_bytes, u64::max),
    ("Free disk", "least", Unit::Bytes, |it| it.free_bytes, u64::min),
];

struct Line<'m> {
    name: &'m str,
    colour: &'m str,
    /// For each step of the window.
    values: Vec<Option<u64>>,
}

impl Line<'_> {
    /// The SVG paths of the line and of the area below it. A step is 1 wide, and `top` is 100 high.
    fn paths(&self, top: u64) -> (String, String) {
        let known = self.values.iter().enumerate().filter_map(|(x, value)| Some((x, (*value)?)));
        let known: Vec<_> =
            known.map(|(x, value)| (x, 100.0 - 100.0 * value as f64 / top as f64)).collect();
        let paths = |run: &[(usize, f64)]| {
            let corners =
                run.iter().map(|(x, y)| format!("{x} {y:.1}")).collect::<Vec<_>>().join(" ");
            // A lone value gets a short stroke.
            let stroke = if run.len() == 1 { "m-.1 0h.2" } else { "" };
            (format!("M{corners}{stroke}"), format!("M{corners}V100H{}z", run[0].0))
        };
        known.chunk_by(|one, next| one.0 + 1 == next.0).map(paths).unzip()
    }
}

fn points<'m>(member: &ChartedMember<'m>, span: usize) -> &'m [Point] {
    member.report.history.timelines.get(span).map_or(&[], |it| &it.points)
}

/// The steps that all charts show.
struct Window {
    span: usize,
    steps: RangeInclusive<u64>,
}

impl Window {
    /// The default is the shortest span that covers the whole history.
    fn new(members: &[ChartedMember<'_>], span: Option<usize>, now_ms: u64) -> Self {
        let steps =
            |span| members.iter().flat_map(move |it| points(it, span)).map(|point| point.step);
        let last = |span: usize| {
            // Members need a moment to record a step and to tell it.
            let now = now_ms / HISTORY_STEPS_MS[span];
            let due = now_ms.saturating_sub(8_000) / HISTORY_STEPS_MS[span];
            if steps(span).any(|step| step == now) { now } else { due }
        };
        let most = HISTORY_POINTS as u64;
        let length = |span| last(span).saturating_sub(steps(span).min().unwrap_or(u64::MAX));
        let fitting =
            (0..SPANS.len()).map(|span| (span, length(span))).find(|(_, length)| length + 1 < most);
        let (span, length) =
            span.map(|span| (span, most)).or(fitting).unwrap_or((SPANS.len() - 1, most));
        Self { span, steps: last(span).saturating_sub(length.max(LEAST_STEPS))..=last(span) }
    }

    /// The highest value that one of these members has for each step.
    fn values(&self, members: &[ChartedMember<'_>], measure: Measure) -> Vec<Option<u64>> {
        let mut values = vec![None; self.steps.clone().count()];
        for point in members
            .iter()
            .flat_map(|it| points(it, self.span))
            .filter(|it| self.steps.contains(&it.step))
        {
            let value = &mut values[(point.step - self.steps.start()) as usize];
            *value = measure(point).max(*value);
        }
        values
    }

    fn chart(&self, title: &str, headline: &Markup, unit: Unit, lines: &[Line<'_>]) -> Markup {
        let peak = lines.iter().flat_map(|line| &line.values).flatten().copied().max();
        let top = unit.ceiling(peak.unwrap_or(0));
        let width = self.steps.clone().count() - 1;
        let ago = |x: usize| {
            format!("{} ago", age((width - x) as u64 * HISTORY_STEPS_MS[self.span] / 1_000))
        };
        let label = peak
            .map_or_else(|| "no values".to_owned(), |peak| format!("up to {}", unit.show(peak)));
        html! { figure.box.chart {
            figcaption { span.grow { (title) } (headline) }
            div.scale aria-hidden="true" { span { (unit.show(top)) } span { (unit.show(top / 2)) } span { "0" } }
            svg viewBox={ "0 0 " (width) " 100" } preserveAspectRatio="none" role="img" aria-label={ (title) ": " (label) } {
                path.rules d=(format!("M0 0H{width}M0 50H{width}M0 100H{width}")) {}
                @for line in lines {
                    @let (curve, area) = line.paths(top);
                    g.(line.colour) { path.area d=(area) {} path.curve d=(curve) {} }
                }
                @for x in 0..=width { rect x=(x as f64 - 0.5) width="1" height="100" { title {
                    (ago(x))
                    @for line in lines { @if let Some(value) = line.values[x] { "\n" (visible(line.name)) ": " (unit.show(value)) } }
                } } }
            }
            div.times { span { (ago(0)) } span { "now" } }
        } }
    }
}

fn latest(lines: &[Line<'_>], unit: Unit, combine: Combine) -> Markup {
    let value = lines.iter().filter_map(|line| *line.values.last()?).reduce(combine);
    html! { b { (value.map_or_else(|| UNKNOWN.to_owned(), |value| unit.show(value))) } }
}

/// `wanted` names a span, or is empty.
pub(super) fn charts(
    members: &[ChartedMember<'_>],
    wanted: &str,
    now_ms: u64,
) -> Result<Markup, ApiError> {
    let span = SPANS.iter().position(|(name, _)| *name == wanted);
    if span.is_none() && !wanted.is_empty() {
        return Err(invalid("charts show the last 15m, 3h or 24h"));
    }
    let window = Window::new(members, span, now_ms);
    let of_members = OF_MEMBERS.map(|(title, meaning, unit, measure, combine)| {
        let lines = members.chunks(1).map(|it| Line {
            name: &it[0].status.name,
            colour: &it[0].colour,
            values: window.values(it, measure),
        });
        let lines: Vec<_> = lines.collect();
        window.chart(
            title,
            &html! { small { (meaning) } (latest(&lines, unit, combine)) },
            unit,
            &lines,
        )
    });
    let queues = [
        Line {
            name: "items",
            colour: "series-items",
            values: window.values(members, |it| it.queued_items),
        },
        Line {
            name: "jobs",
            colour: "series-jobs",
            values: window.values(members, |it| it.pending_jobs),
        },
    ];
    let waiting = html! { @for it in queues.chunks(1) {
        small { i.swatch.(it[0].colour) {} (it[0].name) } (latest(it, Unit::Count, u64::max))
    } };
    let spans = SPANS
        .iter()
        .enumerate()
        .map(|(at, (name, title))| (*title, format!("/?last={name}"), at == window.span));
    Ok(html! {
        div.bar.legend {
            h2 { "History" }
            ul { @for it in members { li { i.swatch.(it.colour) {} (visible(&it.status.name)) } } }
            (tabs("Time", spans))
        }
        div.charts { @for chart in of_members { (chart) } (window.chart("Queues", &waiting, Unit::Count, &queues)) }
        @for it in members.iter().filter(|it| !it.status.is_up) {
            (notice(html! { "The history of " (visible(&it.status.name)) " may be incomplete until it answers again." }))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_ends_at_a_gap() {
        let line = Line { name: "", colour: "", values: vec![Some(0), Some(5), None, Some(10)] };
        assert_eq!(line.paths(10).0, "M0 100.0 1 50.0M3 0.0m-.1 0h.2");
    }

    #[test]
    fn an_axis_ends_at_a_round_number() {
        assert_eq!(
            [0, 10, 730, u64::MAX].map(|it| Unit::Count.ceiling(it)),
            [2, 20, 800, u64::MAX]
        );
        assert_eq!(Unit::Bytes.ceiling(33 << 30), 40 << 30);
    }
}
