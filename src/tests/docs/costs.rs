//! Checks that the manual's node groups, constants and diagram for deletion costs match the code.

use std::iter::successors;

use belay_core::node_pool;
use belay_decide::cost::view::LOWEST_PRIORITY;
use belay_decide::cost::{COST_ANNOTATION, Group, MAX_COST_MAGNITUDE};

use super::{assert_documented, read};

const CONCEPT_PAGE: &str = "docs/concepts/ranking.md";
const ANNOTATIONS_PAGE: &str = "docs/reference/annotations.md";

const ENCODING_SOURCE: &str = "crates/decide/src/cost/encoding.rs";
const ORDER_SOURCE: &str = "crates/decide/src/cost/order.rs";
const OTHER_WRITERS_SOURCE: &str = "crates/decide/src/cost/cluster/other_writers.rs";
const OWNERSHIP_SOURCE: &str = "crates/decide/src/ownership.rs";

/// Asserts that a page contains every phrase, ignoring line breaks.
fn assert_phrases(page: &str, phrases: &[String]) {
    let text = read(page).split_whitespace().collect::<Vec<_>>().join(" ");
    let missing: Vec<_> = phrases
        .iter()
        .filter(|phrase| !text.contains(phrase.as_str()))
        .collect();
    assert!(missing.is_empty(), "{page} does not contain {missing:?}");
}

/// Asserts that a source file still contains the code that a documented value is derived from.
fn assert_source_contains(file: &str, code: &str) {
    assert!(
        read(file).contains(code),
        "{file} no longer contains `{code}`; update the manual and this test"
    );
}

/// Returns the first integer in the definition of a constant. Reading the source also works for private constants.
fn constant(file: &str, name: &str) -> i64 {
    let source = read(file);
    let (_, rest) = source
        .split_once(&format!("const {name}: "))
        .unwrap_or_else(|| panic!("{file} has no {name}"));
    let (_, value) = rest.split_once(" = ").expect("a value");
    let digits = value.trim_start_matches(|letter: char| !letter.is_ascii_digit());
    digits
        .split(|letter: char| !letter.is_ascii_digit())
        .next()
        .expect("digits")
        .parse()
        .expect("a number")
}

fn cardinal(number: i64) -> &'static str {
    ["zero", "one", "two", "three", "four", "five"]
        [usize::try_from(number).expect("a small number")]
}

fn ordinal(number: i64) -> &'static str {
    ["zeroth", "first", "second", "third", "fourth", "fifth"]
        [usize::try_from(number).expect("a small number")]
}

#[test]
fn every_node_group_is_documented() {
    // The exhaustive match stops compiling when a group is added.
    let groups = successors(Some(Group::Draining), |last| match last {
        Group::Draining => Some(Group::Planned),
        Group::Planned => Some(Group::Drifted),
        Group::Drifted => Some(Group::Normal),
        Group::Normal => None,
    });
    let rows: Vec<_> = groups
        .map(|group| format!("| `{}` |", group.as_str()))
        .collect();
    assert_phrases(CONCEPT_PAGE, &rows);
}

#[test]
fn ranking_page_matches_the_constants() {
    assert_source_contains(
        ENCODING_SOURCE,
        "const TALL: i32 = MAX_COST_MAGNITUDE - (1 << 17);",
    );
    let tiers =
        (i64::from(MAX_COST_MAGNITUDE) - (1 << 17)) / constant(ENCODING_SOURCE, "RANKS") - 1;
    let read_timeout_millis = constant("crates/cluster/src/live/pods.rs", "READ_TIMEOUT");
    let phrases = [
        format!("more than {tiers} pods in one topology domain"),
        format!(
            "the costs of {} pods within",
            cardinal(constant(OTHER_WRITERS_SOURCE, "MIN_PODS"))
        ),
        format!(
            "up to {} times the initial period",
            1 << constant(OTHER_WRITERS_SOURCE, "MAX_DOUBLINGS")
        ),
        format!("within 0.{} seconds", read_timeout_millis / 100),
    ];
    assert_phrases(CONCEPT_PAGE, &phrases);

    assert_source_contains(
        "charts/belay/templates/admission/mutating.yaml",
        "name: binding.cost.belay.dev",
    );
    assert_documented(CONCEPT_PAGE, [COST_ANNOTATION, "binding.cost.belay.dev"]);
}

#[test]
fn module_comments_match_the_constants() {
    assert_source_contains(ORDER_SOURCE, "1 + pods / 8");
    let phrases = [
        "a tolerance of one pod, plus one for every eight pods".to_owned(),
        format!(
            "until a {} of the slots are free",
            ordinal(constant(ORDER_SOURCE, "RESERVE"))
        ),
    ];
    assert_phrases(ORDER_SOURCE, &phrases);
}

#[test]
fn annotations_page_matches_the_constants() {
    assert_source_contains(
        OWNERSHIP_SOURCE,
        "REMOVAL_WINDOW: SignedDuration = SignedDuration::from_hours(1);",
    );
    let ranks = constant(ENCODING_SOURCE, "RANKS");
    let phrases = [
        format!("within ±{MAX_COST_MAGNITUDE} (2^20)"),
        format!("priority below {LOWEST_PRIORITY}"),
        format!("between -{ranks} and 0"),
        format!("`rank - tier * {ranks}`"),
        format!(
            "normally {} apart",
            constant("crates/decide/src/cost/number.rs", "STEP")
        ),
        format!(
            "the {} removal within an hour",
            ordinal(constant(OWNERSHIP_SOURCE, "REMOVAL_LIMIT"))
        ),
    ];
    assert_phrases(ANNOTATIONS_PAGE, &phrases);
    assert_documented(
        ANNOTATIONS_PAGE,
        std::iter::once(node_pool::KARPENTER).chain(node_pool::GROUPS),
    );
    assert_documented(ANNOTATIONS_PAGE, belay_core::labels::CONTROL_PLANE);
}

/// In the diagram, each cost is followed by its formula, such as `-1040 - 3 × 2048`.
#[test]
fn diagram_costs_match_their_formulas_and_deletion_order() {
    let diagram = read("docs/images/deletion-cost.svg").replace('\u{2212}', "-");
    let number = |text: &str| {
        text.trim()
            .parse::<i64>()
            .unwrap_or_else(|error| panic!("{text:?}: {error}"))
    };
    let text = |line: &str| {
        line.rsplit_once("</text>")
            .and_then(|(line, _)| line.rsplit_once('>'))
            .map(|found| found.1.to_owned())
    };
    let lines: Vec<_> = diagram.lines().filter_map(text).collect();
    let ranks = constant(ENCODING_SOURCE, "RANKS");
    let mut costs = Vec::new();
    for (cost, formula) in lines.iter().zip(lines.iter().skip(1)) {
        let Some((rest, multiplier)) = formula.split_once(" × ") else {
            continue;
        };
        let (rank, tier) = rest.rsplit_once(" - ").expect("a rank and a tier");
        assert_eq!(number(multiplier), ranks);
        assert_eq!(
            number(cost),
            number(rank) - number(tier) * ranks,
            "{formula}"
        );
        costs.push(number(cost));
    }
    assert_eq!(costs.len(), 5, "{costs:?}");
    costs.sort_unstable();
    let deletion_order = lines
        .iter()
        .skip_while(|line| *line != "1.")
        .filter_map(|line| line.parse::<i64>().ok());
    assert_eq!(
        deletion_order.collect::<Vec<_>>(),
        costs,
        "the lowest cost must be deleted first"
    );
}
