//! The HTML that a Markdown file keeps: images of the repository, `details` and `summary`.
//!
//! Invariant: no tag is copied. Templates write new tags, so a misread tag looks wrong, but does no harm. The
//! tags need not be balanced: browsers close them at the end of the `div` around the file.

use maud::{Markup, PreEscaped, html};

use super::{Markdown, Target};
use crate::pages::raw::image_type;

impl Markdown<'_> {
    pub(super) fn html_block(&mut self, source: &str) -> String {
        let html = self.rewrite(source);
        // These elements cannot be inside a paragraph, and may end in a later block.
        if html.trim().is_empty() || html.contains("details>") || html.contains("<summary>") {
            return html;
        }
        let align = source.split_once('>').and_then(|(tag, _)| attribute(tag, "align"));
        html! { p class=[align.filter(|it| *it == "center")] { (PreEscaped(html)) } }.0
    }

    /// The escaped text of some HTML, with the tags that it may keep.
    pub(super) fn rewrite(&mut self, mut source: &str) -> String {
        let text = |text: &str| html! { (text.replace("&nbsp;", " ").replace("&amp;", "&")) }.0;
        let mut html = String::new();
        while let Some((before, rest)) = source.split_once('<')
            && html.len() <= self.html_left
        {
            let ends = [("!--", "-->"), ("script", "</script>"), ("style", "</style>")];
            let end =
                ends.iter().find(|(start, _)| rest.starts_with(start)).map_or(">", |own| own.1);
            let (tag, after) = rest.split_once(end).unwrap_or_default();
            let mut words = tag.trim_end_matches('/').split_ascii_whitespace();
            html += &text(before);
            match words.next().unwrap_or_default().to_ascii_lowercase().as_str() {
                "details" if words.any(|word| word == "open") => html += "<details open>",
                name @ ("details" | "/details" | "summary" | "/summary" | "br") => {
                    html.extend(["<", name, ">"]);
                }
                "img" => html += &self.image(tag).unwrap_or_default().0,
                _ => {}
            }
            source = after;
        }
        html + &text(source)
    }

    fn image(&mut self, tag: &str) -> Option<Markup> {
        self.links_left = self.links_left.checked_sub(1)?;
        let Target::Inside(url) = self.target(attribute(tag, "src")?, "raw") else { return None };
        image_type(url.as_bytes())?;
        let pixels = |name| attribute(tag, name)?.trim_end_matches("px").parse::<u16>().ok();
        let alt = attribute(tag, "alt").unwrap_or_default();
        Some(html! { img src=(url) alt=(alt) width=[pixels("width")] height=[pixels("height")]; })
    }
}

/// The value of an attribute, in the text between `<` and `>`.
fn attribute<'t>(mut tag: &'t str, name: &str) -> Option<&'t str> {
    loop {
        let (before, rest) = tag.split_once('=')?;
        let rest = rest.trim_start();
        let (value, after) = match rest.chars().next()? {
            quote @ ('"' | '\'') => rest[1..].split_once(quote)?,
            _ => rest.split_once(char::is_whitespace).unwrap_or((rest, "")),
        };
        if before.split_whitespace().next_back()?.eq_ignore_ascii_case(name) {
            return Some(value);
        }
        tag = after;
    }
}
