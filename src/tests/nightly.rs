//! Runs `docs/examples/nightly.sh` with stand-ins for the programs that it calls.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use belay_testing::{TempDir, repository};

/// Returns a directory with the script and its stand-ins. `curl` creates the file `posted`.
fn install(belay_exit_code: i32) -> TempDir {
    let directory = TempDir::new();
    let script = fs::read_to_string(repository().join("docs/examples/nightly.sh")).unwrap();
    directory.write("nightly.sh", &script);

    let stand_ins = [
        ("label-reboots.sh", "true"),
        ("kubectl", "echo node/node-1"),
        ("belay", &format!("exit {belay_exit_code}")),
        ("jq", "cat"),
        ("curl", "cat > posted"),
    ];
    for (name, body) in stand_ins {
        let file = directory.write(name, &format!("#!/bin/sh\n{body}\n"));
        fs::set_permissions(file, Permissions::from_mode(0o755)).unwrap();
    }
    directory
}

#[test]
fn dry_run_posts_nothing_and_does_not_block_the_next_night() {
    struct Case {
        flag: &'static str,
        exit_code: i32,
        posts: bool,
        leaves_lock: bool,
    }
    let table = [
        Case {
            flag: "--dry-run",
            exit_code: 0,
            posts: false,
            leaves_lock: false,
        },
        Case {
            flag: "--dry-run=server",
            exit_code: 4,
            posts: false,
            leaves_lock: false,
        },
        Case {
            flag: "--dry-run=none",
            exit_code: 0,
            posts: true,
            leaves_lock: false,
        },
        Case {
            flag: "--force",
            exit_code: 5,
            posts: true,
            leaves_lock: true,
        },
    ];

    for case in table {
        let installed = install(case.exit_code);
        let directory = installed.path();
        let output = Command::new("/bin/sh")
            .arg(directory.join("nightly.sh"))
            .args(["unused-url", "--accept", "restarts", case.flag])
            .env("PATH", format!("{}:/usr/bin:/bin", directory.display()))
            .env("NOTIFY_URL", "unused-url")
            .output()
            .unwrap();

        assert_eq!(
            (
                output.status.code(),
                directory.join("posted").exists(),
                directory.join("nightly.lock").exists()
            ),
            (Some(case.exit_code), case.posts, case.leaves_lock),
            "{}: {output:?}",
            case.flag
        );
    }
}
