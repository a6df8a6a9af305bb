//! A merge into the default branch closes the issues that its patch says it fixes, as `Fixes #7` does.

use std::collections::BTreeSet;

use aspen_api::ErrorCode;
use aspen_forge::{Review, ReviewKind};

use crate::ApiResult;
use crate::edit::Edit;
use crate::limits::MAX_FIXED_ISSUES;
use crate::person::Actor;

/// The words that GitHub and GitLab accept before the number.
const VERBS: [&str; 9] =
    ["close", "closes", "closed", "fix", "fixes", "fixed", "resolve", "resolves", "resolved"];

/// The numbers that follow such a word in a line.
fn fixed(line: &str) -> impl Iterator<Item = u64> {
    let words = line.split_whitespace();
    words.clone().zip(words.skip(1)).filter_map(|(verb, number)| {
        let verb = verb.trim_matches(['(', ':']);
        let digits = number.strip_prefix('#')?.trim_end_matches(['.', ',', ';', ':', '!', ')']);
        digits.parse().ok().filter(|_| VERBS.iter().any(|known| known.eq_ignore_ascii_case(verb)))
    })
}

impl Edit {
    /// Closes the issues that the title and the text of a merged patch name.
    pub(crate) async fn close_fixed(&mut self, actor: &Actor, patch: &Review) -> ApiResult<()> {
        let lines = [patch.summary.title.as_str()].into_iter().chain(patch.text.lines());
        let numbers: BTreeSet<_> = lines.flat_map(fixed).collect();
        for number in numbers.into_iter().take(MAX_FIXED_ISSUES) {
            let issue = self.load(ReviewKind::Issue, number).await;
            match issue.and_then(|mut issue| self.close(actor, &mut issue)) {
                // A wrong number, or an issue that is too long, must not stop the merge.
                Err(error) if matches!(error.code, ErrorCode::NotFound | ErrorCode::TooLarge) => {}
                closed => closed?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_after_a_verb_counts() {
        let line = "Fixes #1, #2 (closes: #3) prefix #4 fix #5a fix 6 see #7 RESOLVED #8.";
        assert_eq!(fixed(line).collect::<Vec<_>>(), [1, 3, 8]);
    }
}
