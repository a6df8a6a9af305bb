//! Predicates and their text.

use net_caps::limits::{
    MAX_PATTERN_BYTES, MAX_PREDICATE_BYTES, MAX_PREDICATE_DEPTH, MAX_PREDICATE_NODES,
};
use net_caps::{BadPattern, Predicate, Reason, Subject};

use crate::{ask, gpu_node, set};

#[test]
fn questions_are_answered_from_what_a_set_says() {
    let set = gpu_node();
    for text in [
        "gpu",
        "gpu and hardware.gpu.vram_gb >= 40 and not region:us",
        "gpu.vendor = nvidia and gpu.model *= H100 and gpu.model ^= NVIDIA",
        "model.id = llama3.1:4b and model.0.id = \"llama3.1:0b\" and not model.0.id = llama3.1:4b",
        "memory_gb in 200..=256 and memory_gb > 255.5 and not memory_gb in 200..256",
        "region != us or false",
        "driver.nvidia ~ 550.54 and driver.nvidia >= 550.90 and driver.nvidia < 550.100",
        "runtime.python ~ 3.9 and not runtime.python ~ 3.13 and not runtime.python ~ 4",
        "metadata.owner = \"team a\" and metadata.owner and not metadata.rank",
        "nrpc:web.search-7 AND true",
        "os_version >= 6.1",
        r"model.id =~ /^llama3\.\d:[4-9]b$/ and not model.id =~ /^llama3\.\d:[5-9]b$/",
        "gpu.model =~ /(?i)h\\d00 80gb/ and metadata.owner =~ /^team [ab]$/",
    ] {
        assert!(ask(text).matches(&set), "{text}");
        assert!(!(!ask(text)).matches(&set), "{text}");
    }
}

#[test]
fn brackets_ask_for_one_item_that_is_all_of_it() {
    let set = set(&[
        "model.2.id=a",
        "model.2.loaded",
        "model.10.id=b",
        "model.10.context_length=8",
        "models.1.id=a",
        "model.id=c",
        "model.1.2.id=d",
    ]);
    for (text, expected) in [
        ("model.id = a and model.context_length = 8", true),
        ("model[id = a and context_length = 8]", false),
        ("model[id = b and context_length = 8 and not loaded]", true),
        ("model[not loaded and not id = b]", false),
        ("model[id = c] or model[id = d]", false),
        ("models[id = a]", true),
        ("gone[true]", false),
        ("not gpu[true] and model[true]", true),
    ] {
        assert_eq!(ask(text).matches(&set), expected, "{text}");
    }
}

#[test]
fn what_is_not_said_or_unknown_satisfies_no_comparison() {
    let set = set(&["gpu", "gpu.0.vram_gb=unknown", "cpu_cores", "a:nan", "b:-inf"]);
    for text in [
        "gpu.vram_gb >= 0",
        "gpu.vram_gb <= 0",
        "memory_gb >= 0",
        "cpu_cores >= 0",
        "a >= 0",
        "a <= 0",
        "b > -1e300",
        "gpu = yes",
    ] {
        assert!(!ask(text).matches(&set), "{text}");
    }
    assert!(ask("gpu.vram_gb = unknown and b < -1e300 and cpu_cores").matches(&set));
    let nan = Subject::tag("b").unwrap().at_least(f64::NAN);
    assert!(!nan.matches(&set));
}

#[test]
fn texts_print_in_one_form_that_reads_the_same() {
    for (text, printed) in [
        ("  gpu  ", "hardware.gpu"),
        ("a and b or c and not d", "(a and b) or (c and not d)"),
        ("a and (b or c) and d", "a and (b or c) and d"),
        ("not (a or b)", "not (a or b)"),
        ("region!=eu", "not region = eu"),
        ("a:\"x \\\"y\\\" \\\\\"", "a = \"x \\\"y\\\" \\\\\""),
        ("a >= 1e3 and a < -0.5", "a >= 1000 and a < -0.5"),
        ("a <= 1e300", "a <= 1e300"),
        ("a in 8..16 or a in 8..=16.5", "a in 8..16 or a in 8..=16.5"),
        (
            "a ~ 1.2 or a ~ 0.2.3 or a ~ 0.0.3",
            "a in v1.2.0..v2.0.0 or a in v0.2.3..v0.3.0 or a in v0.0.3..v0.0.4",
        ),
        (
            "\"and\" and metadata.and and \"metadata.x\"",
            "\"and\" and metadata.and and \"metadata.x\"",
        ),
        ("true and (false or a)", "true and (false or a)"),
        ("model[ id:a and (loaded or \"not\") ]", "software.model[id = a and (loaded or \"not\")]"),
        ("a = \"[x]\"", "a = \"[x]\""),
        (r"a=~/x\/[\/]\\/ and b", r"a =~ /x\/[\/]\\/ and b"),
        ("a = ~x", "a = ~x"),
    ] {
        let predicate = ask(text);
        assert_eq!(predicate.to_string(), printed);
        assert_eq!(ask(printed), predicate);
        assert_eq!(predicate.to_header().as_deref(), Ok(printed));
    }
}

#[test]
fn errors_point_at_their_location() {
    for (text, at, message) in [
        ("", 0, "expected a key"),
        ("gpu and", 7, "expected a key"),
        ("gpu gpu", 4, "expected and, or, or the end"),
        ("(gpu", 4, "expected and, or, or )"),
        ("memory_gb >= much", 13, "expected a number or a version, or two with .. between"),
        ("memory_gb >= nan", 13, "expected a number or a version, or two with .. between"),
        ("model[id = a", 12, "expected and, or, or ]"),
        ("a[b[c]]", 3, "expected and, or, or ]"),
        ("a in 5", 5, "expected a number or a version, or two with .. between"),
        ("a ~ x", 4, "expected a version"),
        ("a = ", 4, "expected a value"),
        ("a = \"x", 6, "expected a quote that ends the value"),
        ("ü and & ", 7, "expected a key"),
        ("a =~ x", 5, "expected a pattern between slashes"),
        ("a =~ /x\\/", 9, "expected a slash that ends the pattern"),
    ] {
        let error = text.parse::<Predicate>().unwrap_err();
        assert_eq!((error.at, error.problem.to_string().as_str()), (at, message), "{text:?}");
    }
    let text = "ü and &";
    let error = text.parse::<Predicate>().unwrap_err();
    assert_eq!(error.in_text(text), "ü and &\n      ^ expected a key");
}

#[test]
fn length_clauses_and_depth_are_bounded() {
    let joined = |count: usize| vec!["a"; count].join(" and ");
    assert!(joined(MAX_PREDICATE_NODES - 1).parse::<Predicate>().is_ok());
    assert!(joined(MAX_PREDICATE_NODES).parse::<Predicate>().is_err());
    for around in ["not ", "("] {
        let nested = |depth: usize| {
            let end = if around == "(" { ")".repeat(depth) } else { String::new() };
            format!("{}a{end}", around.repeat(depth))
        };
        assert!(nested(MAX_PREDICATE_DEPTH - 1).parse::<Predicate>().is_ok());
        assert!(nested(MAX_PREDICATE_DEPTH).parse::<Predicate>().is_err());
        assert!(nested(MAX_PREDICATE_BYTES / 8).parse::<Predicate>().is_err());
    }
    let long = "a".repeat(MAX_PREDICATE_BYTES + 1).parse::<Predicate>().unwrap_err();
    assert_eq!(long.at, MAX_PREDICATE_BYTES);
    let value = "x".repeat(MAX_PREDICATE_BYTES);
    assert!(Subject::tag("a").unwrap().is(&value).to_header().is_err());
}

#[test]
fn a_pattern_that_is_wrong_or_too_large_is_an_error_and_finds_nothing() {
    let subject = || Subject::tag("a").unwrap();
    assert_eq!(subject().matches(&"x".repeat(MAX_PATTERN_BYTES + 1)), Err(BadPattern::TooLong));
    assert!(subject().matches(&"x".repeat(MAX_PATTERN_BYTES)).is_ok());
    assert_eq!(subject().matches("a/b").unwrap().to_string(), r"a =~ /a\/b/");
    for pattern in ["(", "x{9999}", "(x{99}){99}", "[z-a]", "\\"] {
        let error = subject().matches(pattern).unwrap_err();
        assert!(matches!(&error, BadPattern::Syntax(_)), "{pattern}: {error:?}");
        let read = format!("a =~ /{pattern}/").parse::<Predicate>().unwrap_err();
        assert!(read.at == 5 || pattern == "\\", "{read}");
    }
}

#[test]
fn each_part_is_explained() {
    let set = set(&["gpu", "gpu.0.vram_gb=unknown", "region:eu"]);
    let explanation =
        ask("gpu and gpu.vram_gb >= 40 and (not region:eu or metadata.a)").explain(&set);
    let reasons: Vec<_> = explanation.0.iter().map(|line| line.reason.clone()).collect();
    let eu = Reason::Values(vec!["eu".into()]);
    assert_eq!(
        reasons,
        [
            Reason::Parts,
            Reason::NoValue,
            Reason::Unknown,
            Reason::Parts,
            Reason::Parts,
            eu,
            Reason::Missing
        ]
    );
    assert_eq!(
        explanation.to_string(),
        "\
no   all of
yes    hardware.gpu                there, without a value
no     hardware.gpu.vram_gb >= 40  unknown
no     one of
no       not
yes        region = eu             eu
no       metadata.a                not there
"
    );
}
