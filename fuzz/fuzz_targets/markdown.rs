//! Arbitrary text as a README and as a comment; it must never become a script of the forge's pages.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    for html in aspen_forge_web::render_anything(text) {
        assert!(!html.to_ascii_lowercase().contains("<script"), "{html}");
    }
});
