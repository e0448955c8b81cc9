use belay_messages::{Warning, WarningReason};
use belay_objects::Quantity;
use proptest::prelude::*;

use super::*;
use crate::sample::Sample;

/// Text that, if unescaped, would break out of an element, attribute, style sheet, script or comment, load or run
/// something, or hide the text after it.
const HOSTILE: &str = "</td></style></title><img src=x onerror=alert(1)><script>alert(1)</script>\" onfocus='alert(2)' <!-- \
                       ]]> &lt;{main} \u{202e}\u{2028}\u{0}\u{1b}[31m";

fn rendered(sample: &Sample) -> String {
    page(&sample.savings(), &sample.plan(), &sample.nodes()).unwrap()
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
        let file = format!("tests/suites/page/pages/{name}.html");
        belay_testing::generated::assert_generated(file, &rendered(&Sample(prefix)));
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
    assert_eq!(
        markup(&rendered(&Sample(HOSTILE))),
        markup(&rendered(&Sample("")))
    );
}

#[test]
fn invisible_characters_are_escaped() {
    let shown = escape("a\u{202e}b\u{200b}\u{0}\n");
    assert_eq!(shown, r"a\u{202e}b\u{200b}\u{0}\u{a}");
}

#[test]
fn partial_input_is_reported_in_and_below_the_headline() {
    let sample = Sample("");
    let warnings = vec![Warning::new(
        WarningReason::PartialInput,
        "Only one namespace was read.",
    )];
    let page = page(
        &Savings {
            warnings,
            ..sample.savings()
        },
        &sample.plan(),
        &sample.nodes(),
    )
    .unwrap();
    let texts = [
        "<h1><strong>The input looks incomplete",
        "</h1>",
        "Only one namespace",
        "class=\"facts\"",
        "id=\"steps\"",
    ];
    assert!(texts.map(|text| page.find(text).unwrap()).is_sorted());
}

#[test]
fn plan_without_nodes_shows_no_figures() {
    let mut savings = Savings {
        nodes: Vec::new(),
        blockers: Vec::new(),
        ..Sample("").savings()
    };
    (savings.target.nodes.now, savings.target.steps) = (0, Vec::new());
    let page = page(&savings, &Sample("").plan(), &[]).unwrap();
    assert!(page.contains("<h1>No plan: the input has no nodes."));
    assert!(!page.contains('$') && !page.contains("requested"));
}

#[test]
fn utilization_is_shown_if_no_node_is_launched() {
    let mut savings = Sample("").savings();
    savings.target.steps.truncate(1);
    let facts = summary::facts(&savings, &Sample("").nodes());
    assert_eq!(
        facts[0].0, "$280",
        "the savings must equal those of the steps"
    );
    assert!(facts.contains(&("40% → 70%".to_owned(), "of CPU requested")));
}

#[test]
fn later_step_removes_a_new_node_and_moves_its_pod_again() {
    let (savings, nodes) = (Sample("").savings(), Sample("").nodes());
    let mut states = NodeStates::new(&nodes);
    let steps = steps::steps(&savings.target.steps, &mut states);
    let cpu = |bar: Option<&bar::Bar<'_>>| bar.unwrap().cpu();
    // node-c has 1.64 CPU at the start, and receives 0.5 in step 1.
    assert_eq!(
        cpu(steps[1].destinations.shown[0].before.as_ref()),
        "2.14 of 3.92 CPU"
    );
    let (removed, destination) = (&steps[2].removed.shown[0], &steps[2].destinations.shown[0]);
    assert_eq!(
        (removed.name, &*cpu(removed.before.as_ref())),
        ("batch (new 1)", "1 CPU")
    );
    assert_eq!(
        (destination.name, &*cpu(destination.after.as_ref())),
        ("node-i", "1.1 of 3.92 CPU")
    );
    assert_eq!(
        states
            .unchanged()
            .map(|node| &*node.name)
            .collect::<Vec<_>>(),
        ["node-g", "node-h"]
    );
}

#[test]
fn very_large_step_is_abbreviated() {
    let sample = Sample("");
    let mut savings = sample.savings();
    let step = &mut savings.target.steps[1];
    step.moves = vec![step.moves[1].clone(); 6000];
    step.new_nodes = vec![step.new_nodes[0].clone(); 600];
    let page = page(&savings, &sample.plan(), &sample.nodes()).unwrap();
    for expected in [
        "600 x m5.large",
        "500 more new nodes",
        "and 88 more (",
        "6,000 pods that move",
        "and 1,000 more (",
    ] {
        assert!(page.contains(expected), "{expected:?} is missing");
    }
}

#[test]
fn amounts_are_human_readable() {
    let table = [
        (0, "0"),
        (5, "0.005"),
        (500, "0.5"),
        (3920, "3.92"),
        (64000, "64"),
    ];
    for (milli, expected) in table {
        assert_eq!(text::cores(Quantity::from_milli(milli)), expected);
    }
    for (mebibytes, expected) in [(0, "0 MiB"), (512, "512 MiB"), (1536, "1.5 GiB")] {
        assert_eq!(
            text::memory(Quantity::from_units(mebibytes << 20)),
            expected
        );
    }
    for (count, expected) in [
        (0, "0 pods"),
        (1, "1 pod"),
        (999, "999 pods"),
        (1_234_567, "1,234,567 pods"),
    ] {
        assert_eq!(text::number_of(count, "pod", "pods"), expected);
    }
}
