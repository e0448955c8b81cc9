use super::*;
use belay_testing::TempDir;

fn completion_output(words: &[&str]) -> String {
    let args = std::iter::once(&"kubectl_complete-belay").chain(words);
    String::from_utf8(candidates(args.map(OsString::from).collect()).unwrap()).unwrap()
}

fn values(words: &[&str]) -> Vec<String> {
    let lines: Vec<_> = completion_output(words)
        .lines()
        .map(str::to_owned)
        .collect();
    lines
        .iter()
        .map(|line| line.split('\t').next().unwrap_or_default().to_owned())
        .collect()
}

#[test]
fn kubectl_completes_commands_types_flags_and_values() {
    assert_eq!(values(&["exp"]), ["explain", ":4"]);
    assert_eq!(values(&["explain", ""])[..3], ["pod", "node", "workload"]);
    assert_eq!(
        values(&["explain", "pod", "w", "--kubec"]),
        ["--kubeconfig", ":4"]
    );
    assert_eq!(
        values(&["explain", "pod", "w", "-o", ""]),
        ["text", "json", ":4"]
    );
    assert!(
        completion_output(&["exp"]).starts_with("explain\tShow the state of a pod"),
        "{}",
        completion_output(&["exp"])
    );
    assert_eq!(
        values(&["nothing-like-that", ""])
            .last()
            .map(String::as_str),
        Some(":4")
    );
}

#[test]
fn each_shell_script_includes_every_command() {
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        let mut script = Vec::new();
        generate(
            shell,
            &mut InvokedAs::Program.command(),
            "belay",
            &mut script,
        );
        let script = String::from_utf8(script).unwrap();
        for command in InvokedAs::Program.command().get_subcommands() {
            assert!(
                script.contains(command.get_name()),
                "{shell}: {}",
                command.get_name()
            );
        }
    }
}

/// Returns the completions that bash offers for the last word.
fn offered(words: &[&str]) -> Vec<String> {
    let dir = TempDir::new();
    let mut script = Vec::new();
    generate(
        Shell::Bash,
        &mut InvokedAs::Program.command(),
        "belay",
        &mut script,
    );
    let file = dir.write("belay.bash", &String::from_utf8(script).unwrap());
    // Pass the arguments that bash passes: the command, the current word and the previous word.
    let bash_command = r#"source "$1"; shift; COMP_WORDS=(belay "$@"); COMP_CWORD=$#
            _belay belay "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"; printf '%s\n' "${COMPREPLY[@]}""#;
    let output = std::process::Command::new("bash")
        .args(["--norc", "-c", bash_command, "bash"])
        .arg(&file)
        .args(words)
        .output()
        .unwrap_or_else(|error| panic!("bash: {error}"));
    assert!(
        output.status.success(),
        "{words:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout)
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect()
}

#[test]
fn bash_script_completes_arguments() {
    assert_eq!(offered(&["check"]), ["check-config"]);
    assert_eq!(offered(&["explain", "--kubec"]), ["--kubeconfig"]);
    assert_eq!(offered(&["explain", "--output", ""]), ["text", "json"]);
    assert!(
        offered(&["explain", ""])
            .iter()
            .any(|word| word == "workload"),
        "{:?}",
        offered(&["explain", ""])
    );
}
