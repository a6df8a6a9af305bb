//! The results of measurements, and the tables and the chart of `docs/performance.md` that show them.
//!
//! These modules only turn values into text. They start nothing and open no file.

pub(crate) mod chart;
pub(crate) mod page;
pub(crate) mod results;
#[cfg(test)]
mod tests;

use results::Figure;

/// What a measurement should reach. A ratio is our figure divided by the figure beside it.
#[derive(Clone, Copy)]
pub(crate) enum Goal {
    Unset,
    AtLeast(f64),
    AtMost(f64),
    RatioAtLeast(f64),
    RatioAtMost(f64),
    /// Our figure minus the figure beside it.
    AddsAtMost(f64),
}

impl Goal {
    /// `None` without a goal, and for a ratio that was not measured.
    fn is_reached(self, figure: &Figure) -> Option<bool> {
        match self {
            Self::Unset => None,
            Self::AtLeast(goal) => Some(figure.ours >= goal),
            Self::AtMost(goal) => Some(figure.ours <= goal),
            Self::RatioAtLeast(goal) => Some(figure.ratio()? >= goal),
            Self::RatioAtMost(goal) => Some(figure.ratio()? <= goal),
            Self::AddsAtMost(goal) => Some(figure.ours - figure.base? <= goal),
        }
    }

    /// The goal, and whether the figure reaches it.
    pub(crate) fn verdict(self, figure: &Figure) -> String {
        let goal = match self {
            Self::Unset => return String::new(),
            Self::AtLeast(goal) => format!("≥ {}", amount(goal, &figure.unit)),
            Self::AtMost(goal) => format!("≤ {}", amount(goal, &figure.unit)),
            Self::RatioAtLeast(goal) => format!("≥ {goal} x"),
            Self::RatioAtMost(goal) => format!("≤ {goal} x"),
            Self::AddsAtMost(goal) => format!("≤ {} more", amount(goal, &figure.unit)),
        };
        match self.is_reached(figure) {
            Some(true) => format!("{goal}: reached"),
            Some(false) => format!("{goal}: **missed**"),
            None => goal,
        }
    }
}

/// A measurement as the page shows it.
pub(crate) struct Row {
    /// The name of its table.
    pub(crate) group: &'static str,
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) goal: Goal,
}

/// A row of the first table and of the chart: the name of a measurement, and a label for newcomers.
pub(crate) type Headline = (&'static str, &'static str);

/// Three significant digits, with commas between thousands.
fn number(value: f64) -> String {
    let rounded: f64 = format!("{value:.2e}").parse().unwrap_or(value);
    let mut text = rounded.to_string();
    if rounded >= 1_000.0 {
        (1..text.len() - 2).rev().step_by(3).for_each(|at| text.insert(at, ','));
    }
    text
}

fn amount(value: f64, unit: &str) -> String {
    format!("{}{}{unit}", number(value), if unit.starts_with('/') { "" } else { " " })
}

/// A [`Figure::speed`] in words.
fn comparison(speed: f64) -> String {
    match speed.max(speed.recip()) {
        times if times < 1.05 => "as fast".to_owned(),
        times => format!("{times:.1} x {}", if speed > 1.0 { "faster" } else { "slower" }),
    }
}
