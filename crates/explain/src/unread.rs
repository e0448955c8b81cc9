//! Reports what an explanation could not read.

use belay_terminal::page::Page;

/// Lists the objects that could not be read, so that the user does not assume that they do not exist.
pub(super) fn write_unread(page: &mut Page, unread: &[String]) {
    for unread in unread {
        page.gap();
        page.problem(&format!("Not read: {unread}"));
    }
}
