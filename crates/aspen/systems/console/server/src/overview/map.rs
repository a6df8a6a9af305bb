//! The map on the web console's overview page: the members on a ring, with their round-trip times. Members of
//! one zone are neighbours, and share a shaded area.

use std::f64::consts::TAU;

use aspen_console_ui::text::visible;
use maud::{Markup, html};

use super::{ChartedMember, milliseconds};

const CENTRE: (f64, f64) = (230.0, 132.0);
/// With more members, only the lines of one member leave space for their labels.
const FULLY_LINKED: usize = 5;
const STAR: &str = "M0-8 2.2-2.9 7.6-2.5 3.5 1.2 4.7 6.5 0 3.7-4.7 6.5-3.5 1.2-7.6-2.5-2.2-2.9z";

type Placed<'m> = (&'m ChartedMember<'m>, (f64, f64));

fn position(at: usize, count: usize) -> (f64, f64) {
    let step = at as f64 - if count.is_multiple_of(2) { 0.5 } else { 0.0 };
    let (x, y) = (TAU * step / count as f64).sin_cos();
    let (height, shift) = match count {
        1 => (0.0, -10.0),
        3 => (88.0, 22.0),
        4 => (96.0, 0.0),
        _ => (72.0, 3.0),
    };
    ((CENTRE.0 + 160.0 * x).round(), (CENTRE.1 + shift - height * y).round())
}

/// Names of machines often differ only at their ends.
fn short(name: &str, most: usize) -> String {
    let all: Vec<char> = visible(name).chars().collect();
    if all.len() > most {
        all[..most / 2 - 1].iter().chain(&['…']).chain(&all[all.len() - most / 2..]).collect()
    } else {
        all.iter().collect()
    }
}

/// The line between two members and its label, which is at `fraction` of the way.
fn edge((one, from): &Placed<'_>, (other, to): &Placed<'_>, fraction: f64) -> (Markup, Markup) {
    let times = [(one.report, other.report), (other.report, one.report)].into_iter().filter_map(
        |(own, peer)| {
            own.round_trips.iter().find(|trip| trip.to == peer.member).map(|trip| trip.time_us)
        },
    );
    let time = times.min().filter(|_| one.status.is_up && other.status.is_up);
    let x = from.0 + (to.0 - from.0) * fraction;
    let y = from.1 + (to.1 - from.1) * fraction;
    let label = html! { @if let Some(us) = time { g.trip transform=(format!("translate({x:.0} {y:.0})")) {
        rect x="-28" y="-9" width="56" height="18" rx="9" {}
        text y="4" { (milliseconds(us as f64 / 1e3)) }
    } } };
    (
        html! { line.unmeasured[time.is_none()] x1=(from.0) y1=(from.1) x2=(to.0) y2=(to.1) {} },
        label,
    )
}

fn node((ChartedMember { status, report, colour }, (x, y)): &Placed<'_>) -> Markup {
    let state = if status.is_up { &status.role } else { "silent" };
    let top = if *y < CENTRE.1 - 10.0 { -47 } else { 42 };
    html! { g.member.(if status.is_up { colour } else { "bad" }) transform=(format!("translate({x} {y})")) {
        title { (visible(&status.name)) ", " (visible(&status.address)) }
        circle.hollow[matches!(state, "silent" | "learner")] r="15" {}
        @match state {
            "leader" => path.star d=(STAR) {},
            "silent" => path.hollow d="m-5-5 10 10m0-10-10 10" {},
            _ => {},
        }
        text.name y=(top) { (short(&status.name, 20)) }
        text y=(top + 14) { (state) @if let Some(zone) = &report.zone { " in " (short(zone, 14)) } }
    } }
}

pub(super) fn map(members: &[ChartedMember<'_>], all: usize) -> Markup {
    let count = members.len();
    let placed: Vec<Placed<'_>> =
        members.iter().enumerate().map(|(at, it)| (it, position(at, count))).collect();
    let hub = members.iter().position(|it| it.status.role == "leader").unwrap_or(0);
    let pairs = (0..count).flat_map(|one| (0..one).map(move |other| (one, other)));
    let pairs = pairs.filter(|(one, other)| count <= FULLY_LINKED || *one == hub || *other == hub);
    // The diagonals of a square cross in their middles.
    let fraction = |apart| if (count, apart) == (4, 2) { 0.3 } else { 0.5 };
    let edges: Vec<_> = pairs
        .map(|(one, other)| edge(&placed[one], &placed[other], fraction(one - other)))
        .collect();
    let zones = placed.chunk_by(|one, other| one.0.report.zone == other.0.report.zone);
    html! { figure.box.map {
        svg viewBox="0 0 460 264" role="group" aria-label="Members, zones and round trips" {
            @for zone in zones.filter(|zone| zone[0].0.report.zone.is_some()) {
                path.zone d={ "M" @for (_, (x, y)) in zone { (x) " " (y) " " } "z" } {}
            }
            @for (line, _) in &edges { (line) }
            @for (_, label) in &edges { (label) }
            @for member in &placed { (node(member)) }
        }
        @if all > count { figcaption { small { (count) " of " (all) " members, voters first" } } }
    } }
}
