use std::process::Command;

use super::*;

#[test]
fn process_is_found_by_environment_variable() {
    let mark = format!("{RUN}=test-of-{}", std::process::id());
    let (name, value) = mark.split_once('=').unwrap();
    assert_eq!(marked_processes(&mark), [] as [String; 0]);
    let mut child = Command::new("sleep").arg("60").env(name, value).spawn().unwrap();
    // A process's environment is briefly unreadable after exec.
    let began = Instant::now();
    let mut found = marked_processes(&mark);
    while found.is_empty() && began.elapsed() < GONE_WITHIN {
        std::thread::yield_now();
        found = marked_processes(&mark);
    }
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(found, [format!("{} sleep", child.id())]);
}
