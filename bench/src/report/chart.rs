//! The chart of the page: one SVG, whose colours follow the reader's light or dark theme.
//!
//! The scale is logarithmic, so "twice as fast" and "twice as slow" have bars of the same length.

use super::results::Results;
use super::{Headline, comparison};

const WIDTH: usize = 860;
const TOP: usize = 72;
const ROW_HEIGHT: usize = 38;
/// The bars lie between these two positions. Labels are to their left, and values to their right.
const LEFT: f64 = 350.0;
const RIGHT: f64 = 750.0;

const STYLE: &str = "<style>
text{font:14px system-ui,sans-serif;fill:#1f2328}.title{font-size:16px;font-weight:600}.small{font-size:12px;fill:#59636e}
.back{fill:#fff}.faster{fill:#0969da}.slower{fill:#bc4c00}.grid{stroke:#d1d9e0}.axis{stroke:#59636e}
@media(prefers-color-scheme:dark){text{fill:#f0f6fc}.small{fill:#9198a1}
.back{fill:#0d1117}.faster{fill:#4493f8}.slower{fill:#f0883e}.grid{stroke:#2f353d}.axis{stroke:#9198a1}}
</style>";
const TITLE: &str = "The speed of Aspen beside other systems, each pair on the same machine";

fn text(x: f64, y: usize, attributes: &str, words: &str) -> String {
    let words = words.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x='{x:.0}' y='{y}' {attributes}>{words}</text>\n")
}

pub(crate) fn draw(headlines: &[Headline], results: &Results) -> String {
    let speed = |name: &str| results.figure(name)?.speed();
    let powers = headlines.iter().filter_map(|(name, _)| speed(name)).map(f64::log2);
    let low = powers.clone().fold(-1.0, f64::min).floor();
    let high = powers.fold(1.0, f64::max).ceil();
    let x = |power: f64| LEFT + (RIGHT - LEFT) * (power - low) / (high - low);
    let bottom = TOP + ROW_HEIGHT * headlines.len();
    let mut body = text(16.0, 28, "class='title'", TITLE);
    for power in (low as i32..=high as i32).map(f64::from) {
        let (class, label) = if power == 0.0 {
            ("axis", "as fast".to_owned())
        } else {
            ("grid", format!("{} x", power.abs().exp2()))
        };
        body += &format!("<path class='{class}' d='M{:.0} {TOP}V{bottom}'/>\n", x(power));
        body += &text(x(power), TOP - 8, "class='small' text-anchor='middle'", &label);
    }
    for ((name, label), y) in headlines.iter().zip((TOP..).step_by(ROW_HEIGHT)) {
        body += &text(16.0, y + 16, "", label);
        let Some((figure, speed)) = results.figure(name).zip(speed(name)) else {
            body += &text(RIGHT + 12.0, y + 24, "class='small'", "not measured");
            continue;
        };
        let peer = format!("beside {}{}", figure.base_name, results.remark(name));
        body += &text(16.0, y + 31, "class='small'", &peer);
        body += &bar(x(0.0), x(speed.log2()), y + 9);
        body += &text(RIGHT + 12.0, y + 24, "", &comparison(speed));
    }
    let height = bottom + 16;
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH}' viewBox='0 0 {WIDTH} {height}' role='img'>\n\
         <title>{TITLE}</title>\n{STYLE}\n<rect class='back' width='100%' height='100%' rx='6'/>\n{body}</svg>\n"
    )
}

fn bar(axis: f64, end: f64, y: usize) -> String {
    let class = if end < axis { "slower" } else { "faster" };
    let x = axis.min(end);
    let width = (end - axis).abs();
    format!("<rect class='{class}' x='{x:.0}' y='{y}' width='{width:.0}' height='20'/>\n")
}
