//! Topics of events, and the patterns that name several: `hooks.kv.*`.

/// Most bytes of a pattern, and most words of it.
const LIMITS: (usize, usize) = (256, 16);

/// Whether a pattern can be used. `*` stands for one word, `>` for any words at the end, or none.
pub fn check_pattern(pattern: &str) -> Result<(), String> {
    let words: Vec<_> = pattern.split('.').collect();
    let is_word = |word: &str| !word.is_empty() && (word.len() == 1 || !word.contains(['*', '>']));
    let (last, others) = words.split_last().unwrap_or((&"", &[]));
    let is_right = pattern.len() <= LIMITS.0
        && words.len() <= LIMITS.1
        && is_word(last)
        && others.iter().all(|word| is_word(word) && *word != ">");
    if is_right {
        Ok(())
    } else {
        Err(format!(
            "{pattern:?} is no pattern; write hooks.kv.write_committed, hooks.kv.* or hooks.>"
        ))
    }
}

/// Whether a pattern names a topic.
pub fn matches(pattern: &str, topic: &str) -> bool {
    let mut pattern = pattern.split('.');
    let mut topic = topic.split('.');
    loop {
        match (pattern.next(), topic.next()) {
            (Some(">"), _) | (None, None) => return true,
            (Some("*"), Some(_)) => {}
            (Some(own), Some(word)) if own == word => {}
            _ => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_name_topics() {
        for (pattern, topic, is_named) in [
            ("hooks.kv.*", "hooks.kv.write_committed", true),
            ("hooks.kv.*", "hooks.kv", false),
            ("hooks.kv.*", "hooks.kv.a.b", false),
            ("hooks.>", "hooks.kv.a", true),
            ("hooks.>", "hooks", true),
            (">", "hooks.kv.a", true),
            ("hooks.*.a", "hooks.kv.a", true),
            ("hooks.kv.a", "hooks.kv.b", false),
        ] {
            assert_eq!(check_pattern(pattern), Ok(()));
            assert_eq!(matches(pattern, topic), is_named, "{pattern} {topic}");
        }
        let long = "a.".repeat(16) + "a";
        for wrong in ["", "a..b", "a.>.b", "a.b*", ">>", "a.", &long, &"a".repeat(257)] {
            assert!(check_pattern(wrong).is_err(), "{wrong}");
        }
    }
}
