//! Arbitrary text as source code, in each language that the forge's pages give to the highlighter.

#![no_main]

use libfuzzer_sys::fuzz_target;

const LANGUAGES: [&str; 18] = [
    "bash",
    "c",
    "cpp",
    "css",
    "go",
    "html",
    "java",
    "javascript",
    "json",
    "jsx",
    "python",
    "rust",
    "sql",
    "toml",
    "tsx",
    "typescript",
    "xml",
    "yaml",
];

fuzz_target!(|text: &str| {
    for language in LANGUAGES {
        // More tokens than bytes mean that a scanner does not advance.
        assert!(oxidoc_highlight::scan(text, language).len() <= text.len(), "{language}");
    }
});
