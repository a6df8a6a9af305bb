//! Renders the Markdown of READMEs and comments as HTML for the forge's web pages.
//!
//! Invariants: HTML in the text never reaches the page as it was written (`markdown/tags.rs`); a link leads to
//! `http`, `https`, `mailto` or a page of the repository; an image comes from the repository, so readers send
//! nothing to other hosts.

mod tags;

use std::collections::HashMap;
use std::fmt;

use maud::{Markup, PreEscaped, html};
use pulldown_cmark::{
    CodeBlockKind, Event, LinkType, Options, Parser, Tag, TagEnd, TextMergeStream,
};

use crate::code::{Highlighter, Language};
use crate::limits::{MAX_MARKDOWN_BYTES, MAX_MARKDOWN_HTML_BYTES, MAX_MARKDOWN_LINKS};
use crate::text::visible_lines;
use crate::url::{self, Links};

/// Starts the ids of headings, so that they differ from the page's own ids.
const ANCHOR: &str = "md-";

/// The kind of a text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    /// A file. Most of its HTML tags are dropped, and its headings get anchors.
    Document,
    /// A comment. Its HTML is shown as text, such as `Vec<String>`, and its line breaks stay.
    Comment,
}

/// Renders the Markdown of one page, until its budget is spent.
pub(crate) struct Markdown<'a> {
    links: &'a Links,
    /// Where relative links start.
    revision: &'a str,
    folder: &'a [u8],
    style: Style,
    highlighter: Highlighter,
    anchors: HashMap<String, usize>,
    bytes_left: usize,
    html_left: usize,
    links_left: usize,
}

/// Where a link or an image leads.
enum Target {
    Inside(String),
    Outside(String),
    Refused,
}

impl<'a> Markdown<'a> {
    pub(crate) fn new(links: &'a Links, revision: &'a str, folder: &'a [u8], style: Style) -> Self {
        let (highlighter, anchors) = Default::default();
        let bytes_left = MAX_MARKDOWN_BYTES;
        let html_left = MAX_MARKDOWN_HTML_BYTES;
        Self {
            links,
            revision,
            folder,
            style,
            highlighter,
            anchors,
            bytes_left,
            html_left,
            links_left: MAX_MARKDOWN_LINKS,
        }
    }

    pub(crate) fn render(&mut self, text: &str) -> Markup {
        match self.html(text) {
            Some(html) => html! { div.prose { (PreEscaped(html)) } },
            None => html! { pre.plain { (visible_lines(text)) } },
        }
    }

    fn html(&mut self, text: &str) -> Option<String> {
        self.bytes_left = self.bytes_left.checked_sub(text.len())?;
        let options =
            Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH | Options::ENABLE_TASKLISTS;
        let mut out = Bounded { html: String::new(), limit: self.html_left };
        let mut rest =
            TextMergeStream::new(Parser::new_ext(text, options)).collect::<Vec<_>>().into_iter();
        let is_link = |own: &&Event<'_>| matches!(own, Event::End(TagEnd::Link | TagEnd::Image));
        self.links_left =
            self.links_left.checked_sub(rest.as_slice().iter().filter(is_link).count())?;
        // The end of each open link or image, if it is written.
        let mut open = Vec::new();
        let events = std::iter::from_fn(|| Some(self.clean(rest.next()?, &mut rest, &mut open)));
        let written = pulldown_cmark::html::write_html_fmt(&mut out, events.flatten());
        self.html_left = written.map_or(0, |()| self.html_left - out.html.len());
        // The policy of the pages forbids the attribute `style`.
        let html = out.html.replace("<th style=\"text-align: ", "<th class=\"");
        // A wide table scrolls, also with the keyboard.
        let html = html.replace("<table>", "<table tabindex=\"0\">");
        written.ok().map(|()| html.replace("<td style=\"text-align: ", "<td class=\""))
    }

    /// The safe replacement for an event.
    fn clean<'t>(
        &mut self,
        event: Event<'t>,
        rest: &mut std::vec::IntoIter<Event<'t>>,
        open: &mut Vec<Option<TagEnd>>,
    ) -> Option<Event<'t>> {
        let is_comment = self.style == Style::Comment;
        Some(match event {
            Event::Start(Tag::CodeBlock(kind)) => self.code(&kind, &block(rest)),
            Event::Start(Tag::HtmlBlock) if is_comment => {
                Event::Html(html! { p { (block(rest)) } }.0.into())
            }
            Event::Start(Tag::HtmlBlock) => Event::Html(self.html_block(&block(rest)).into()),
            Event::InlineHtml(tag) if matches!(&*tag, "<br>" | "<br/>" | "<br />") => {
                Event::HardBreak
            }
            Event::Html(text) | Event::InlineHtml(text) if is_comment => Event::Text(text),
            Event::Html(text) | Event::InlineHtml(text) => {
                Event::InlineHtml(self.rewrite(&text).into())
            }
            Event::Text(text) if is_comment && open.is_empty() && text.contains('#') => {
                Event::InlineHtml(self.with_references(&text).0.into())
            }
            Event::TaskListMarker(is_done) => {
                let marker = html! { input type="checkbox" aria-label="Done" disabled checked[is_done]; " " };
                Event::InlineHtml(marker.0.into())
            }
            Event::SoftBreak if is_comment => Event::HardBreak,
            Event::Start(Tag::Heading { level, .. }) => {
                let id = (!is_comment).then(|| self.anchor(rest.as_slice()).into());
                Event::Start(Tag::Heading { level, id, classes: Vec::new(), attrs: Vec::new() })
            }
            Event::Start(tag @ (Tag::Link { .. } | Tag::Image { .. })) => {
                let tag = self.link(tag, !open.is_empty());
                open.push(tag.as_ref().map(Tag::to_end));
                Event::Start(tag?)
            }
            Event::End(TagEnd::Link | TagEnd::Image) => Event::End(open.pop()??),
            other => other,
        })
    }

    /// Links each word such as `#1` to its issue or patch.
    fn with_references(&self, text: &str) -> Markup {
        let ends_word = |c: char| !c.is_alphanumeric() && !"#/&_".contains(c);
        html! {
            @for piece in text.split_inclusive(ends_word) {
                @let word = piece.trim_end_matches(ends_word);
                @match word.strip_prefix('#').and_then(|digits| digits.parse::<u64>().ok()) {
                    Some(number) if !word.starts_with("#0") => {
                        a href=(self.links.page(format_args!("reviews/{number}"))) { (word) } (&piece[word.len()..])
                    }
                    _ => (piece),
                }
            }
        }
    }

    fn code(&mut self, kind: &CodeBlockKind<'_>, text: &str) -> Event<'static> {
        let language = match kind {
            CodeBlockKind::Fenced(words) => {
                words.split([' ', ',']).next().and_then(Language::named)
            }
            CodeBlockKind::Indented => None,
        };
        let lines = self.highlighter.lines(text, language);
        Event::Html(
            html! { pre tabindex="0" { code { @for line in lines { (line) "\n" } } } }.0.into(),
        )
    }

    /// A link or an image with a safe address. An image of another host becomes a link, unless it is in one.
    fn link<'t>(&self, tag: Tag<'t>, is_nested: bool) -> Option<Tag<'t>> {
        let is_image = matches!(tag, Tag::Image { .. });
        let (Tag::Link { link_type, dest_url, title, id }
        | Tag::Image { link_type, dest_url, title, id }) = tag
        else {
            return None;
        };
        if link_type == LinkType::Email && !is_image {
            // The writer adds `mailto:`.
            return Some(Tag::Link { link_type, dest_url, title, id });
        }
        match self.target(&dest_url, if is_image { "raw" } else { "tree" }) {
            Target::Inside(url) if is_image => {
                Some(Tag::Image { link_type, dest_url: url.into(), title, id })
            }
            Target::Inside(url) | Target::Outside(url) if !is_nested => {
                Some(Tag::Link { link_type, dest_url: url.into(), title, id })
            }
            _ => None,
        }
    }

    fn target(&self, address: &str, view: &str) -> Target {
        let start = address.split(['/', '?', '#']).next().unwrap_or_default();
        match start.split_once(':').map(|(scheme, _)| scheme.to_ascii_lowercase()).as_deref() {
            Some("http" | "https" | "mailto") => return Target::Outside(address.to_owned()),
            Some(_) => return Target::Refused,
            None if address.starts_with("//") => {
                return Target::Outside(format!("https:{address}"));
            }
            None => {}
        }
        let (path, fragment) = address.split_once('#').unwrap_or((address, ""));
        let is_line = fragment.strip_prefix('L').is_some_and(|line| line.parse::<u32>().is_ok());
        let fragment = match fragment {
            "" => String::new(),
            _ if is_line => format!("#{fragment}"),
            _ => format!("#{ANCHOR}{}", url::encode(url::decode(fragment))),
        };
        let path = url::decode(path.split('?').next().unwrap_or_default());
        if path.is_empty() {
            return if view == "raw" { Target::Refused } else { Target::Inside(fragment) };
        }
        let folder = if path.starts_with(b"/") { &[] } else { self.folder };
        let mut names = Vec::new();
        for name in [folder, &path].into_iter().flat_map(|own| own.split(|byte| *byte == b'/')) {
            match name {
                b"" | b"." => {}
                b".." => drop(names.pop()),
                _ => names.push(name),
            }
        }
        Target::Inside(self.links.at(view, self.revision, &names.join(&b'/')) + &fragment)
    }

    /// The id of the heading whose content starts `events`, by GitHub's rules.
    fn anchor(&mut self, events: &[Event<'_>]) -> String {
        let mut id = ANCHOR.to_owned();
        for event in events.iter().take_while(|own| !matches!(own, Event::End(TagEnd::Heading(_))))
        {
            if let Event::Text(text) | Event::Code(text) = event {
                let kept = text.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
                id.extend(
                    kept.flat_map(char::to_lowercase).map(|c| if c == ' ' { '-' } else { c }),
                );
            }
        }
        match *self.anchors.entry(id.clone()).and_modify(|earlier| *earlier += 1).or_default() {
            0 => id,
            earlier => format!("{id}-{earlier}"),
        }
    }
}

/// The text of a block of code or HTML. Takes the block's end too.
fn block<'t>(events: &mut impl Iterator<Item = Event<'t>>) -> String {
    let mut all = String::new();
    while let Some(Event::Text(text) | Event::Html(text)) = events.next() {
        all.push_str(&text);
    }
    all
}

/// A text that refuses to grow beyond a limit.
struct Bounded {
    html: String,
    limit: usize,
}

impl fmt::Write for Bounded {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.html.len() + text.len() > self.limit {
            return Err(fmt::Error);
        }
        self.html.push_str(text);
        Ok(())
    }
}

/// The HTML of a text as a file and as a comment, for fuzzing.
pub fn render_anything(text: &str) -> [String; 2] {
    let links = Links::of(&"team/repo".parse().expect("the name is valid"));
    [Style::Document, Style::Comment]
        .map(|style| Markdown::new(&links, "main", b"docs", style).render(text).0)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proptest::collection::vec;
    use proptest::sample::select;

    use super::*;

    fn render(style: Style, text: &str) -> String {
        let links = Links::of(&"t/r".parse().unwrap());
        Markdown::new(&links, "a/b", b"docs", style).render(text).0
    }

    #[test]
    fn links_and_images_lead_into_the_repository() {
        for (text, html) in [
            ("[a](x%20y.md#Use)", r#"href="/repos/t/r/tree/a/b/docs/x%20y.md#md-Use""#),
            ("[a](/src/a.rs#L3)", r#"href="/repos/t/r/tree/a/b/src/a.rs#L3""#),
            ("![a](../../%2e%2e/v1/secret?x)", r#"src="/repos/t/r/raw/a/b/v1/secret""#),
            ("[a](#b-c)\n# B, `c`\n# B c", r##"href="#md-b-c">a</a></p>"##),
            ("# B, `c`\n# B c", "<h1 id=\"md-b-c\">B, <code>c</code></h1>\n<h1 id=\"md-b-c-1\">"),
            ("![a](https://x.example/a.png)", r#"<a href="https://x.example/a.png">a</a>"#),
            ("[![a](//x.example/a)](http://y)", r#"<a href="http://y">a</a>"#),
            ("[a](JavaScript:alert(1)) ![b](data:x) <vbscript:c>", "<p>a b vbscript:c</p>"),
            ("a|b\n-|-:\n1|2", r#"<td class="right">2"#),
            ("```rust\nfn <b>\n```", r#"<span class="k">fn</span> &lt;b&gt;"#),
        ] {
            let rendered = render(Style::Document, text);
            assert!(rendered.contains(html), "{text}: {rendered}");
        }
    }

    #[test]
    fn html_is_dropped_from_files_and_shown_in_comments() {
        let text = "<p align=center>Hi<!-- a > b --><script>x</script></p>\n\nA Vec<String>";
        assert!(
            render(Style::Document, text).contains("<p class=\"center\">Hi\n</p>\n<p>A Vec</p>")
        );
        assert!(render(Style::Comment, text).contains("A Vec&lt;String&gt;"));
    }

    #[test]
    fn a_text_that_grows_too_much_is_shown_as_written() {
        let links = Links::of(&"t/r".parse().unwrap());
        let folder = "a".repeat(4_000);
        let mut page = Markdown::new(&links, "main", folder.as_bytes(), Style::Document);
        assert!(page.render(&"[a](b)".repeat(2_000)).0.starts_with("<pre class=\"plain\">[a](b)"));
        assert!(render(Style::Comment, &"<b>".repeat(200_000)).contains("plain\">&lt;b&gt;"));
    }

    const PIECES: &[&str] = &[
        "<script>",
        "</script>",
        "<img src=x onerror=y>",
        "[",
        "![",
        "](",
        ")",
        "]",
        "javascript:",
        "java\tscript:",
        "&#106;avascript:",
        "//e",
        "\\",
        "\"",
        " ",
        "\n",
        "\n\n",
        "```",
        "`",
        "<",
        ">",
        "# ",
        "a@b.c",
        "http://e",
        "[a]: ",
        "[a]",
        "<!--",
        "|",
        "-|-",
        "- ",
        "*",
        "{onx=y}",
        "<img src='a.png' onx=y alt='",
        "'>",
        "<details onx=y>",
        "#1",
    ];

    proptest::proptest! {
        #[test]
        fn only_known_tags_and_safe_addresses_come_out(pieces in vec(select(PIECES), 0..20)) {
            let known = "div p a img pre code span mark em strong del ul ol li blockquote br hr \
                         table thead tbody tr th td input details summary h1 h2 h3 h4 h5 h6";
            for style in [Style::Document, Style::Comment] {
                let html = render(style, &pieces.concat());
                for tag in html.split('<').skip(1).map(|rest| rest.split_once('>').unwrap().0) {
                    let name = tag.trim_start_matches('/').split(' ').next().unwrap();
                    assert!(known.split(' ').any(|own| own == name), "{html}");
                    let parts: Vec<_> = tag.split('"').collect();
                    for [name, value] in parts.as_chunks().0 {
                        let starts: &[&str] = match name.rsplit(' ').next().unwrap() {
                            "href=" if value.is_empty() => &[""],
                            "href=" => &["/repos/t/r/", "#", "http:", "https:", "mailto:"],
                            "src=" => &["/repos/t/r/raw/"],
                            "class=" | "id=" | "alt=" | "title=" | "start=" => &[""],
                            "type=" | "aria-label=" | "tabindex=" => &[""],
                            _ => &[],
                        };
                        assert!(starts.iter().any(|start| value.starts_with(start)), "{html}");
                    }
                }
            }
        }
    }
}
