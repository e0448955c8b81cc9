//! Reads the descriptions of reasons and Events from comments in the source.
//!
//! A list has a title, and its entries can be spread over several files. There are two ways to add entries:
//!
//! - For string literals, add the title as a heading to the module's doc comment, followed by items of the form
//!   ``- `Name` (optional details): Description.`` Each name must be a string literal in that file.
//! - For an enum, put [`ENUM_MARKER`] and the title on a line above it. A variant's description is the first paragraph
//!   of its doc comment. If the enum does not derive its names, a name is the literal in the first match arm
//!   `Self::Variant => "Name"` below the enum.

use std::sync::LazyLock;

use crate::tests::docs::{product_sources, read_path};

const ENUM_MARKER: &str = "// Listed in docs/reference/reasons.md as: ";

/// The text of each product source file.
static SOURCES: LazyLock<Vec<String>> = LazyLock::new(|| {
    product_sources()
        .iter()
        .map(|path| read_path(path))
        .collect()
});

/// A published name and its description.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) name: String,
    /// The text in parentheses after the name. Empty if there is none.
    pub(super) details: String,
    /// Markdown, with the line breaks of the comment.
    pub(super) description: String,
}

/// Returns the description without the sentences that only say what the message contains.
pub(super) fn summary(description: &str) -> String {
    description
        .replace('\n', " ")
        .split_inclusive(". ")
        .filter(|sentence| !sentence.starts_with("The message "))
        .collect()
}

/// Returns the entries of a list. String literals are sorted by name, and enum variants keep their order.
pub(super) fn entries(title: &str) -> Vec<Entry> {
    let mut collected = Vec::new();
    for source in &*SOURCES {
        collected.extend(module_entries(source, title));
    }
    collected.sort();
    collected.extend(
        SOURCES
            .iter()
            .flat_map(|source| enum_entries(source, title)),
    );
    assert!(
        !collected.is_empty(),
        "no source file has the list {title:?}"
    );
    collected
}

fn module_entries(source: &str, title: &str) -> Vec<Entry> {
    let heading = format!("//! # {title}");
    let below_heading = source.lines().skip_while(|line| *line != heading).skip(1);
    let lines = below_heading
        .map_while(|line| line.strip_prefix("//!"))
        .take_while(|line| !line.starts_with(" # "));
    let mut items: Vec<Entry> = Vec::new();
    for line in lines.filter(|line| !line.is_empty()) {
        if let (Some(continuation), Some(last)) = (line.strip_prefix("   "), items.last_mut()) {
            last.description.push('\n');
            last.description.push_str(continuation);
        } else {
            items.push(
                parse_item(line)
                    .unwrap_or_else(|| panic!("invalid item in the list {title:?}: {line}")),
            );
        }
    }
    items
}

fn parse_item(line: &str) -> Option<Entry> {
    let (name, rest) = line.strip_prefix(" - `")?.split_once('`')?;
    let (details, description) = rest.split_once(": ")?;
    let details = details.trim_matches([' ', '(', ')']).to_owned();
    Some(Entry {
        name: name.to_owned(),
        details,
        description: description.to_owned(),
    })
}

/// Omits a variant that has no name, or that shares its name with an earlier variant.
fn enum_entries(source: &str, title: &str) -> Vec<Entry> {
    let Some((_, below_marker)) = source.split_once(&format!("{ENUM_MARKER}{title}\n")) else {
        return Vec::new();
    };
    let (definition, below_enum) = below_marker.split_once("\n}\n").unwrap();
    if definition.contains("strum::IntoStaticStr") {
        return variants(definition);
    }

    let mut named: Vec<Entry> = Vec::new();
    for variant in variants(definition) {
        let Some(name) = published_name(below_enum, &variant.name) else {
            continue;
        };
        if named.iter().all(|entry| entry.name != name) {
            named.push(Entry {
                name: name.to_owned(),
                ..variant
            });
        }
    }
    named
}

/// Returns the identifier and the first paragraph of the doc comment of each variant in an enum definition.
pub(super) fn variants(definition: &str) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut comment = Vec::new();
    // Only variants and their comments are indented by exactly one level.
    for line in definition
        .lines()
        .filter_map(|line| line.strip_prefix("    "))
    {
        if let Some(text) = line.strip_prefix("///") {
            comment.push(text.trim());
        } else if line.starts_with(|letter: char| letter.is_ascii_uppercase()) {
            let name: String = line
                .chars()
                .take_while(char::is_ascii_alphanumeric)
                .collect();
            let paragraph: Vec<_> = std::mem::take(&mut comment)
                .into_iter()
                .take_while(|text| !text.is_empty())
                .collect();
            assert!(
                !paragraph.is_empty(),
                "the variant {name} needs a doc comment for the manual"
            );
            entries.push(Entry {
                name,
                details: String::new(),
                description: paragraph.join("\n"),
            });
        }
    }
    entries
}

/// Returns the string literal of the first match arm that maps a variant to one.
fn published_name<'a>(code: &'a str, variant: &str) -> Option<&'a str> {
    code.lines().find_map(|line| {
        let (pattern, value) = line.split_once(" => \"")?;
        let mut paths = pattern.split([' ', '(']);
        paths
            .any(|path| path.strip_prefix("Self::") == Some(variant))
            .then_some(value.split_once('"')?.0)
    })
}
