use std::process::Command;

use super::*;

#[test]
fn process_is_found_by_environment_variable() {
    let marker = format!("{RUN}=test-of-{}", std::process::id());
    let (name, value) = marker.split_once('=').unwrap();
    assert_eq!(marked_processes(&marker), [] as [String; 0]);
    let mut child = Command::new("sleep")
        .arg("60")
        .env(name, value)
        .spawn()
        .unwrap();
    // A process's environment is briefly unreadable after exec.
    let started = Instant::now();
    let mut found = marked_processes(&marker);
    while found.is_empty() && started.elapsed() < GONE_WITHIN {
        std::thread::yield_now();
        found = marked_processes(&marker);
    }
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(found, [format!("{} sleep", child.id())]);
}
