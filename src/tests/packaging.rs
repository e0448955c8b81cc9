//! Checks that `release/package.sh` publishes only complete and consistent files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use belay_testing::{TempDir, repository};

const TARGET: &str = "x86_64-unknown-linux-musl";
const URL: &str = "https://git.example.com/platform/belay";

/// A directory with a binary, and with its archive and krew manifest in `assets`.
struct Release(TempDir);

impl Release {
    fn new() -> Self {
        let release = Self(TempDir::new());
        release.package("first build");
        release.run(&["krew", "assets", URL]).unwrap();
        release
    }

    fn package(&self, binary: &str) {
        self.0.write("binary", binary);
        self.run(&["archive", "assets", TARGET, "binary"]).unwrap();
    }

    fn asset(&self, name: &str) -> PathBuf {
        self.0.path().join("assets").join(name)
    }

    fn archive(&self, target: &str) -> PathBuf {
        self.asset(&format!(
            "belay-{}-{target}.tar.gz",
            env!("CARGO_PKG_VERSION")
        ))
    }

    fn run(&self, args: &[&str]) -> Result<(), String> {
        self.run_at("1800000000", args)
    }

    /// Runs the script with this `SOURCE_DATE_EPOCH`. The error is its standard error.
    fn run_at(&self, time: &str, args: &[&str]) -> Result<(), String> {
        let mut command = Command::new(repository().join("release/package.sh"));
        let output = command
            .current_dir(self.0.path())
            .env("SOURCE_DATE_EPOCH", time)
            .args(args)
            .output()
            .unwrap();
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8(output.stderr).unwrap())
        }
    }
}

/// Copies a file without its last bytes.
fn truncate(from: &Path, to: &Path, missing_bytes: usize) {
    let bytes = fs::read(from).unwrap();
    fs::write(to, &bytes[..bytes.len() - missing_bytes]).unwrap();
}

#[test]
fn checksums_and_krew_manifest_have_the_hash_of_the_archive() {
    let release = Release::new();
    release.run(&["checksums", "assets"]).unwrap();
    let output = Command::new("sha256sum")
        .arg(release.archive(TARGET))
        .output()
        .unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    let (hash, _) = output.split_once(' ').unwrap();
    for name in ["SHA256SUMS", "belay.yaml"] {
        let text = fs::read_to_string(release.asset(name)).unwrap();
        assert!(text.contains(hash), "{text}");
    }
}

#[test]
fn damaged_and_stale_files_get_no_checksums() {
    type Damage = fn(&Release);
    // The damage, a part of the error, and whether it also prevents a new krew manifest.
    let table: [(Damage, _, _); _] = [
        (
            |release| truncate(&release.archive(TARGET), &release.archive(TARGET), 1000),
            "is damaged",
            true,
        ),
        (
            |release| truncate(&release.archive(TARGET), &release.archive(TARGET), 1),
            "is damaged",
            true,
        ),
        (
            |release| fs::write(release.archive(TARGET), "").unwrap(),
            "empty",
            true,
        ),
        (
            |release| {
                fs::rename(
                    release.archive(TARGET),
                    release.archive("aarch64-apple-darwin"),
                )
                .unwrap();
            },
            "lacks belay-",
            true,
        ),
        (
            |release| fs::write(release.archive("old"), "text").unwrap(),
            "-old.tar.gz is not an archive",
            true,
        ),
        (
            |release| fs::write(release.asset("belay-0.1.0.tar.gz"), "text").unwrap(),
            "is not an archive",
            false,
        ),
        (
            |release| truncate(&release.archive(TARGET), &release.asset("chart.tgz"), 1),
            "chart.tgz is damaged",
            false,
        ),
        (
            |release| fs::write(release.asset("belay-0.1.0.yaml"), "text").unwrap(),
            "is not a file of version",
            false,
        ),
        (
            |release| release.package("second build"),
            "belay.yaml does not match",
            false,
        ),
    ];
    for (damage, message, prevents_manifest) in table {
        let release = Release::new();
        damage(&release);
        let error = release.run(&["checksums", "assets"]).expect_err(message);
        assert!(
            error.contains(message) && !release.asset("SHA256SUMS").exists(),
            "{error}"
        );
        assert_eq!(
            release.run(&["krew", "assets", URL]).is_err(),
            prevents_manifest,
            "{message}"
        );
    }
}

#[test]
fn invalid_arguments_are_rejected_with_their_cause() {
    let release = Release::new();
    let table = [
        ("https://token@git.example.com/belay", "user name"),
        ("http://git.example.com/belay", "https://"),
        ("https://git.example.com/belay/", "slash"),
        ("https://git.example.com/belay#", "only letters"),
        ("https://git.example.com/belay.git", "omit .git"),
    ];
    for (url, message) in table {
        let error = release.run(&["krew", "assets", url]).expect_err(url);
        assert!(
            error.contains(message) && !error.contains("token"),
            "{error}"
        );
    }
    let error = release
        .run_at("2027-01-01", &["archive", "assets", TARGET, "binary"])
        .unwrap_err();
    assert!(error.contains("SOURCE_DATE_EPOCH"), "{error}");
}
