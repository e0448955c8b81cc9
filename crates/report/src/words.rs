//! What the texts of `plan`, `fit` and `template` have in common.

use std::collections::HashMap;
use std::hash::Hash;

use belay_simulate::plan::Unread;
use belay_simulate::template::{AllocatedDevice, Unpredictable};

use super::page::{Page, Row, Tone};

/// Of a longer list of names so many are named.
const NAMED: usize = 3;

/// And fewer where they are longer than this together: a node of EKS has 40 letters.
const NAMES_WIDTH: usize = 48;

/// Of a longer list so many rows are shown: about what one screen holds.
pub const ROWS: usize = 20;

/// `1 node`, `2 nodes`.
pub fn counted(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// The first names, and how many more there are.
pub fn few(mut names: Vec<&str>) -> String {
    let shown = (NAMES_WIDTH / names.first().map_or(1, |name| name.len().max(1))).clamp(1, NAMED);
    let more = names.len().saturating_sub(shown);
    names.truncate(shown);
    let names = names.join(", ");
    if more == 0 { names } else { format!("{names} and {more} more") }
}

/// Things that have the same key together, with that key, in the order of each group's first.
pub fn grouped<T, K: Clone + Eq + Hash>(all: impl IntoIterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<(K, Vec<T>)> {
    let (mut groups, mut places) = (Vec::new(), HashMap::new());
    for one in all {
        let place = *places.entry(key(&one)).or_insert_with_key(|key| {
            groups.push((key.clone(), Vec::new()));
            groups.len() - 1
        });
        if let Some((_, group)) = groups.get_mut(place) {
            group.push(one);
        }
    }
    groups
}

/// A message about a pod, in which it cannot be told from others like it: without its name, and without the ordinals in
/// those of its claims.
pub fn without_name(message: &str, pod: &str) -> String {
    let name = pod.rsplit('/').next().unwrap_or(pod);
    let is_digit = |letter: char| letter.is_ascii_digit();
    let without_ordinals = |text: &str| {
        let mut parts = text.split('-');
        let first = parts.next().into_iter();
        first.chain(parts.map(|part| part.trim_start_matches(is_digit))).collect::<Vec<_>>().join("-")
    };
    without_ordinals(message).replace(&without_ordinals(name), "")
}

/// Says that there are so many more of something, if there are any.
pub fn more(page: &mut Page, count: usize, what: &str) {
    if count > 0 {
        page.line(2, &format!("and {} (see -o json)", counted(count, &format!("more {what}"))));
    }
}

/// The devices of a pod, claim by claim.
pub fn devices(all: &[AllocatedDevice]) -> String {
    let claims = grouped(all, |one| (&one.claim, one.admin_access)).into_iter().map(|((claim, is_admin), devices)| {
        let names = few(devices.iter().map(|one| &*one.device).collect());
        format!("claim {claim}: {names}{}", if is_admin { " (admin access)" } else { "" })
    });
    claims.collect::<Vec<_>>().join("; ")
}

/// What cannot be told of fresh nodes.
pub fn unpredictable(page: &mut Page, all: &[Unpredictable]) {
    if all.is_empty() {
        return;
    }
    page.gap();
    page.heading("Cannot be told of fresh nodes", "");
    let groups = grouped(all, |one| {
        (one.reason, &one.node_pool, &one.claim, without_name(&one.message, one.pod.as_deref().unwrap_or_default()))
    });
    let rows = groups.iter().take(ROWS).filter_map(|(_, group)| {
        let first = group.first()?;
        let pods = first.pod.as_deref().map_or("-".to_owned(), |pod| first_of(pod, group.len()));
        let claim = first.claim.as_ref().filter(|claim| !first.message.contains(&format!("claim {claim}")));
        let claim = claim.map(|claim| format!("claim {claim}: ")).unwrap_or_default();
        let row = Row::of([&*pods, first.node_pool.as_deref().unwrap_or("-"), first.reason.as_str()]);
        Some(row.note(format!("{claim}{}", first.message)).toned(2, Tone::Waiting))
    });
    page.table(&["POD", "POOL", "REASON"], "BECAUSE", &rows.collect::<Vec<_>>());
    more(page, groups.iter().skip(ROWS).map(|(_, group)| group.len()).sum(), "case");
}

/// The first of so many names.
pub fn first_of(name: &str, count: usize) -> String {
    if count > 1 { format!("{name} and {} more", count - 1) } else { name.to_owned() }
}

/// What is not in the input.
pub fn unread(page: &mut Page, unread: &[Unread]) {
    if !unread.is_empty() {
        page.gap();
        page.heading("Not in the input", "");
        let rows: Vec<Row> = unread.iter().map(|one| Row::of([&one.kind]).note(&one.message)).collect();
        page.table(&["KIND"], "WHAT CANNOT BE TOLD", &rows);
    }
}
