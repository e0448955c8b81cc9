//! Damages one file of an input that fails `--fail-on`. The damage must not make the check pass.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use belay_e2e::world::belay_binary;
use belay_test_programs::Programs;
use belay_testing::TempDir;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use super::dump::{Dump, controller};
use crate::support::number_from_env;

/// Environment variable for the number of truncations of each file in each format.
const TRUNCATIONS: &str = "BELAY_FORECAST_TRUNCATIONS";

const DEFAULT_TRUNCATIONS: u64 = 6;

const EMPTY: [&str; 4] = ["", "\n", "---\n", "\u{feff}\r\n"];

/// What a failed export or render can leave in a file. Most of these texts are valid YAML.
const ERRORS: [&str; 16] = [
    "Error from server (Forbidden): poddisruptionbudgets.policy is forbidden: User \"ci\" cannot list resource\n",
    "error: You must be logged in to the server (Unauthorized)\n",
    "The connection to the server cluster.example:6443 was refused - did you specify the right host or port?\n",
    "Unable to connect to the server: EOF\n",
    "E0105 08:00:00.000000    4242 memcache.go:265] \"Unhandled Error\" err=\"couldn't get current server API group list\"\n",
    // kubectl prints an empty List before this error.
    "apiVersion: v1\nitems: []\nkind: List\nmetadata:\n  resourceVersion: \"\"\nError from server (Timeout): request timed out\n",
    r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","reason":"Forbidden","code":403}"#,
    "Error: Chart.yaml file is missing\n",
    "Error: template: shop/templates/pdb.yaml:4:9: nil pointer\n\nUse --debug flag to render out invalid YAML\n",
    "bash: line 1: kubectl: command not found\n",
    "helm: command not found\n",
    "Killed\n",
    "<html>\r\n<head><title>502 Bad Gateway</title></head>\r\n</html>\r\n",
    "upstream connect error or disconnect/reset before headers. reset reason: connection failure",
    "404: Not Found",
    r#"{"message":"Unauthorized"}"#,
];

const UNKNOWN_EXTENSIONS: [&str; 7] = [
    "",
    ".txt",
    ".out",
    ".yam",
    ".yaml.bak",
    ".json.1",
    ".manifest",
];

#[derive(Clone, Copy, Debug)]
enum Format {
    YamlDocuments,
    YamlList,
    JsonList,
    JsonStream,
}

impl Format {
    const ALL: [Self; 4] = [
        Self::YamlDocuments,
        Self::YamlList,
        Self::JsonList,
        Self::JsonStream,
    ];

    /// Returns the extension and the text of a file.
    fn render(self, objects: &[Value]) -> (&'static str, String) {
        let yaml = |value: &Value| serde_saphyr::to_string(value).unwrap();
        let list = json!({"apiVersion": "v1", "items": objects, "kind": "List", "metadata": {"resourceVersion": ""}});
        match self {
            Self::YamlDocuments => (
                "yaml",
                objects.iter().map(yaml).collect::<Vec<_>>().join("---\n"),
            ),
            Self::YamlList => ("yml", yaml(&list)),
            Self::JsonList => ("json", format!("{list:#}\n")),
            Self::JsonStream => (
                "json",
                objects
                    .iter()
                    .map(Value::to_string)
                    .collect::<Vec<_>>()
                    .join("\n"),
            ),
        }
    }
}

/// A directory that fails the check, because a budget allows no eviction.
struct Input {
    directory: TempDir,
    binary: PathBuf,
    args: &'static str,
    format: Format,
    files: Vec<PathBuf>,
}

impl Input {
    /// Returns a dump and a directory of manifests in each format. The cause of the finding is last in each file.
    fn all() -> impl Iterator<Item = Self> {
        let cluster = |minimum: u32| {
            let dump = Dump::new().deployment("api", &[1, 2]).budget(
                "api",
                "api",
                &json!({"minAvailable": 1}),
            );
            dump.deployment("web", &[1, 2, 3])
                .budget("web", "web", &json!({"minAvailable": minimum}))
                .to_json()
        };
        // Only the new replica count and the new budget of `web` together fail the check.
        let manifests = [("api", 1), ("web", 2)].map(|(name, minimum)| {
            let metadata = json!({"name": name, "namespace": "apps", "annotations": {"owner": "Zoë's team: shop"}});
            [
                json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": controller(name, 2)["spec"]}),
                json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata,
                    "spec": {"minAvailable": minimum, "selector": {"matchLabels": {"app": name}}}}),
            ]
        });
        let dump: Value = serde_json::from_str(&cluster(3)).unwrap();
        let inputs = Format::ALL.into_iter().flat_map(move |format| {
            let change = Self::new(
                manifests.as_flattened(),
                format,
                "--from cluster.json -f input",
            );
            change.directory.write("cluster.json", &cluster(1));
            [
                Self::new(dump["items"].as_array().unwrap(), format, "--from input"),
                change,
            ]
        });
        inputs.inspect(|input| {
            let intact = input.check();
            assert_eq!(
                intact.status.code(),
                Some(4),
                "the intact input must fail the check: {intact:?}"
            );
        })
    }

    /// Writes one file per kind.
    fn new(objects: &[Value], format: Format, args: &'static str) -> Self {
        let directory = TempDir::new();
        fs::create_dir(directory.path().join("input")).unwrap();
        let files = [
            "Node",
            "Pod",
            "ReplicaSet",
            "Deployment",
            "PodDisruptionBudget",
        ]
        .iter()
        .filter_map(|kind| {
            let objects: Vec<Value> = objects
                .iter()
                .filter(|object| object["kind"] == *kind)
                .cloned()
                .collect();
            let (extension, text) = format.render(&objects);
            (!objects.is_empty()).then(|| {
                directory.write(
                    &format!("input/{}s.{extension}", kind.to_lowercase()),
                    &text,
                )
            })
        });
        Self {
            files: files.collect(),
            directory,
            binary: belay_binary().unwrap(),
            args,
            format,
        }
    }

    fn check(&self) -> Output {
        let args = "forecast --all --fail-on blocked -o json"
            .split(' ')
            .chain(self.args.split(' '));
        Command::new(&self.binary)
            .current_dir(self.directory.path())
            .args(args)
            .output()
            .unwrap()
    }

    /// Returns whether the check passes while a file has this content.
    fn passes_with(&self, file: &Path, content: &[u8]) -> bool {
        let intact = fs::read(file).unwrap();
        fs::write(file, content).unwrap();
        let output = self.check();
        fs::write(file, intact).unwrap();
        assert!(
            matches!(output.status.code(), Some(0 | 1 | 4)),
            "{}: {output:?}",
            content.escape_ascii()
        );
        output.status.success()
    }

    /// Returns the file of the budgets. Without it, the check passes, so only detecting its damage can fail the check.
    fn budgets(&self) -> &Path {
        let file = self.files.last().unwrap();
        let no_budgets =
            br#"{"apiVersion": "policy/v1", "kind": "PodDisruptionBudgetList", "items": []}"#;
        assert!(
            self.passes_with(file, no_budgets),
            "{}: the check must pass without budgets",
            self.describe(file)
        );
        file
    }

    fn describe(&self, file: &Path) -> String {
        format!(
            "{}, {:?}, {}",
            self.args,
            self.format,
            file.file_name().unwrap().display()
        )
    }
}

/// Returns whether kubectl reads all of this content, and finds an object in it. kubectl shares no parser with Belay.
fn is_valid_and_complete(kubectl: &Path, content: &[u8]) -> bool {
    let directory = TempDir::new();
    let file = directory.path().join("content");
    fs::write(&file, content).unwrap();
    let output = Command::new(kubectl)
        .args(["label", "--local", "read=true", "-o", "name", "-f"])
        .arg(file)
        .env_clear()
        .env("HOME", directory.path())
        .output()
        .unwrap();
    output.status.success() && !output.stdout.is_empty()
}

#[test]
fn truncated_file_passes_only_if_kubectl_can_read_it() {
    let kubectl = Programs::ensure().unwrap().kubectl;
    let count = number_from_env(TRUNCATIONS)
        .unwrap()
        .unwrap_or(DEFAULT_TRUNCATIONS);
    let (mut rng, mut faults) = (SeededRng::from_seed(1), Vec::new());
    let (mut failed, mut excused) = (0, 0);
    for input in Input::all() {
        assert!(is_valid_and_complete(
            &kubectl,
            &fs::read(input.budgets()).unwrap()
        ));
        for file in &input.files {
            let intact = fs::read(file).unwrap();
            let mut lengths: Vec<usize> = (1..intact.len()).collect();
            for _ in 0..lengths.len().min(count as usize) {
                let rest = &intact[..lengths.swap_remove(rng.below(lengths.len()))];
                if !input.passes_with(file, rest) {
                    failed += 1;
                } else if is_valid_and_complete(&kubectl, rest) {
                    excused += 1;
                } else {
                    let end = rest[rest.len().saturating_sub(60)..].escape_ascii();
                    faults.push(format!(
                        "{}: {} bytes, ending in \"{end}\"",
                        input.describe(file),
                        rest.len()
                    ));
                }
            }
        }
    }
    eprintln!("{failed} truncations failed the check, and {excused} passed with a valid file");
    assert!(
        faults.is_empty(),
        "the check passed:\n{}",
        faults.join("\n")
    );
    assert!(failed > excused, "most truncations must be detectable");
}

#[test]
fn empty_file_or_error_message_never_passes() {
    let (mut rng, mut faults) = (SeededRng::from_seed(1), Vec::new());
    for input in Input::all() {
        let budgets = input.budgets();
        for text in EMPTY.iter().chain(&ERRORS) {
            for file in [budgets, &input.files[rng.below(input.files.len() - 1)]] {
                if input.passes_with(file, text.as_bytes()) {
                    faults.push(format!("{}: {text:?}", input.describe(file)));
                }
            }
        }
    }
    assert!(
        faults.is_empty(),
        "the check passed:\n{}",
        faults.join("\n")
    );
}

#[test]
fn file_with_unknown_extension_is_read_or_listed() {
    let mut faults = Vec::new();
    for input in Input::all() {
        let file = input.budgets();
        for extension in UNKNOWN_EXTENSIONS {
            let name = format!("budgets{extension}");
            let renamed = file.with_file_name(&name);
            fs::rename(file, &renamed).unwrap();
            let output = input.check();
            fs::rename(&renamed, file).unwrap();
            let json: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            let mut not_checked = json["manifests"]["notChecked"]
                .as_array()
                .into_iter()
                .flatten();
            let is_listed =
                not_checked.any(|entry| entry["file"].as_str().unwrap().ends_with(&name));
            let is_read = output.status.code() == Some(4) && json["result"] == "Blocked";
            // A dump has no `notChecked`, so the check must fail and report the file.
            let is_reported = output.status.code() == Some(1)
                && [&output.stdout, &output.stderr]
                    .iter()
                    .any(|text| String::from_utf8_lossy(text).contains(&name));
            if !(is_read
                || if input.args.contains(" -f ") {
                    is_listed
                } else {
                    is_reported
                })
            {
                faults.push(format!("{}: {}", input.describe(&renamed), output.status));
            }
        }
    }
    assert!(
        faults.is_empty(),
        "the file was skipped:\n{}",
        faults.join("\n")
    );
}
