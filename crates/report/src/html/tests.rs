mod sample;

use belay_simulate::Quantity;
use proptest::prelude::*;

use super::*;
use sample::Sample;

/// Text that, if unescaped, would break out of an element, attribute, style sheet, script or comment, load or run
/// something, or hide the text after it.
const HOSTILE: &str = "</td></style></title><img src=x onerror=alert(1)><script>alert(1)</script>\" onfocus='alert(2)' <!-- \
                       ]]> &lt;{main} \u{202e}\u{2028}\u{0}\u{1b}[31m";

fn rendered(sample: &Sample) -> String {
    page(&sample.plan(), &sample.nodes()).unwrap()
}

/// Renders a value as every template does.
fn escape(value: &str) -> String {
    #[derive(Template)]
    #[template(source = "{{ value }}", ext = "html")]
    struct Plain<'a> {
        value: &'a str,
    }
    Plain { value }.render().unwrap()
}

/// Counts each HTML special character in the text.
fn markup(page: &str) -> [usize; 4] {
    ['<', '>', '"', '\''].map(|letter| page.matches(letter).count())
}

/// The browser tests (`tests/suites/page`) load these files. They also serve as examples.
#[test]
fn golden_pages_are_up_to_date() {
    for (name, prefix) in [("usual", ""), ("hostile", HOSTILE)] {
        let file = belay_testing::repository().join(format!("tests/suites/page/pages/{name}.html"));
        let expected = rendered(&Sample(prefix));
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(&file, &expected).unwrap();
        }
        let actual = std::fs::read_to_string(&file).unwrap_or_default();
        assert!(actual == expected, "{} differs; run the test once with UPDATE_GOLDEN=1", file.display());
    }
}

proptest! {
    #[test]
    fn escaped_text_contains_no_markup(text in "[<>\"'&/!= a-z\\PC]{0,20}") {
        let escaped = escape(&text);
        prop_assert_eq!(markup(&escaped), [0; 4]);
        // Invisible characters become escape sequences, which do not round-trip.
        prop_assume!(!escaped.contains(r"\u{"));
        let unescaped = ["&lt;<", "&gt;>", "&quot;\"", "&#39;'"].iter().fold(escaped, |read, pair| {
            let (entity, letter) = pair.split_at(pair.len() - 1);
            read.replace(entity, letter)
        });
        prop_assert_eq!(unescaped.replace("&amp;", "&"), text);
    }
}

#[test]
fn all_untrusted_text_is_escaped() {
    assert_eq!(markup(&rendered(&Sample(HOSTILE))), markup(&rendered(&Sample(""))));
}

#[test]
fn invisible_characters_are_escaped() {
    let shown = escape("a\u{202e}b\u{200b}\u{0}\n");
    assert_eq!(shown, r"a\u{202e}b\u{200b}\u{0}\u{a}");
}

#[test]
fn diagnosis_comes_first_if_no_node_can_be_removed() {
    let plan = Plan { command: None, further: Vec::new(), ..Sample("").plan() };
    let page = page(&plan, &Sample("").nodes()).unwrap();
    let position = |text: &str| page.find(text).unwrap();
    assert!(position("<h1>No nodes can be removed now</h1>") < position("id=\"diagnosis\""));
    assert!(position("id=\"diagnosis\"") < position("id=\"nodes\""));
    assert!(!page.contains("→"), "a plan without commands must show no change in utilization");
}

#[test]
fn plan_without_nodes_renders() {
    let plan = Plan {
        command: None,
        further: Vec::new(),
        lanes: Vec::new(),
        excluded: Vec::new(),
        diagnosis: Vec::new(),
        unread: Vec::new(),
        ..Sample("").plan()
    };
    assert!(page(&plan, &[]).unwrap().contains("<strong>0</strong> nodes remain"));
}

#[test]
fn amounts_are_human_readable() {
    let table = [(0, "0"), (5, "0.005"), (500, "0.5"), (3920, "3.92"), (64000, "64")];
    for (milli, expected) in table {
        assert_eq!(text::cores(Quantity::from_milli(milli)), expected);
    }
    for (mebibytes, expected) in [(0, "0 MiB"), (512, "512 MiB"), (1536, "1.5 GiB")] {
        assert_eq!(text::memory(Quantity::from_units(mebibytes << 20)), expected);
    }
    for (count, expected) in [(0, "0 pods"), (1, "1 pod"), (999, "999 pods"), (1_234_567, "1,234,567 pods")] {
        assert_eq!(text::counted(count, "pod", "pods"), expected);
    }
}
