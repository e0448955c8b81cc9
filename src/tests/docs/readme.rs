//! Checks that the README has the common description, and quotes only figures that are published with their method.

use super::{prose, read};

/// The pages that publish figures.
const SOURCES: [&str; 2] = ["docs/measurements.md", "contributing/benchmarks.md"];

/// A number after one of these words is a version.
const PRODUCTS: [&str; 2] = ["Kubernetes", "Rust"];

/// Returns each number outside code together with the next word, because a number alone matches unrelated figures.
fn figures(markdown: &str) -> Vec<String> {
    let text: String = prose(markdown).split('`').step_by(2).collect();
    let words: Vec<&str> = text
        .split_whitespace()
        .map(|word| word.split_once("](").map_or(word, |(label, _)| label))
        .map(|word| word.trim_matches(|letter: char| !letter.is_alphanumeric() && letter != '%'))
        .collect();
    let mut found = Vec::new();
    for (index, word) in words.iter().enumerate() {
        let is_version = index > 0 && PRODUCTS.contains(&words[index - 1]);
        if word.starts_with(|letter: char| letter.is_ascii_digit()) && !is_version {
            let unit = words.get(index + 1).copied().unwrap_or_default();
            found.push(format!("{word} {unit}"));
        }
    }
    found
}

#[test]
fn figures_exclude_versions_names_and_code() {
    let page = "Rust 1.95 on arm64 plans [5,000\nnodes](1.md) in **5.4 s**, with `--surge 2`.\n\n```\n3 pods\n```\n";
    assert_eq!(figures(page), ["5,000 nodes", "5.4 s"]);
}

#[test]
fn readme_figures_are_published() {
    let published: Vec<_> = SOURCES
        .into_iter()
        .flat_map(|page| figures(&read(page)))
        .collect();
    let quoted = figures(&read("README.md"));
    assert!(
        !quoted.is_empty(),
        "found no figures in README.md; check whether its format has changed"
    );
    let unknown: Vec<_> = quoted
        .iter()
        .filter(|figure| !published.contains(figure))
        .collect();
    assert!(
        unknown.is_empty(),
        "README.md has figures that are not in {SOURCES:?}: {unknown:?}"
    );
}

#[test]
fn readme_chart_and_help_share_the_description() {
    let description = env!("CARGO_PKG_DESCRIPTION");
    let help = crate::cli::command().render_help().to_string();
    for text in [read("README.md"), read("charts/belay/Chart.yaml"), help] {
        assert!(text.contains(description), "{text}");
    }
}
