//! Generates the table of eviction clients in `docs/integrations/other-tools.md`.

use belay_holds::evictors::{User, known};

use super::{assert_generated, cell, table};
use crate::tests::docs::read;

const PAGE: &str = "docs/integrations/other-tools.md";
const START: &str = "<!-- generated: eviction clients -->";
const END: &str = "<!-- end of generated table -->";

fn user_names(users: &[User]) -> String {
    let names = users.iter().map(|user| match *user {
        User::Exact(name) => format!("`{name}`"),
        User::ServiceAccount(name) => format!("ServiceAccount `{name}`"),
        User::ServiceAccountIn { namespace, name } => {
            format!("ServiceAccount `{namespace}/{name}`")
        }
    });
    if users.is_empty() {
        "not recognized".to_owned()
    } else {
        names.collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn table_is_up_to_date() {
    let mut rows = Vec::new();
    for client in known() {
        let (timeout, after_denial) = (cell(&client.describe_timeout()), cell(client.when_denied));
        rows.push(format!(
            "| {} | {timeout} | {after_denial} | {} |",
            client.name,
            user_names(client.users)
        ));
    }
    let clients = table(
        &[
            "Eviction client",
            "Timeout for one pod",
            "After a denial",
            "Recognized as",
        ],
        &rows,
    );
    let page = read(PAGE);
    let (before, rest) = page
        .split_once(START)
        .unwrap_or_else(|| panic!("{PAGE} does not contain {START}"));
    let (_, after) = rest
        .split_once(END)
        .unwrap_or_else(|| panic!("{PAGE} does not contain {END}"));
    assert_generated(
        PAGE,
        &format!("{before}{START}\n\n{clients}\n\n{END}{after}"),
    );
}
