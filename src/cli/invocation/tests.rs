use super::*;

#[test]
fn file_name_determines_invocation() {
    let table = [
        ("/usr/local/bin/belay", InvokedAs::Program),
        ("/home/me/.krew/bin/kubectl-belay", InvokedAs::Plugin),
        ("kubectl-belay.exe", InvokedAs::Plugin),
        ("kubectl_complete-belay", InvokedAs::Completer),
        ("belay-0.1", InvokedAs::Program),
    ];
    for (file, expected) in table {
        assert_eq!(
            InvokedAs::from_arg0(Some(OsStr::new(file))),
            expected,
            "{file}"
        );
    }
    assert_eq!(InvokedAs::from_arg0(None), InvokedAs::Program);
}

#[test]
fn help_uses_invoked_name_in_usage_and_examples() {
    for (invoked_as, name, unexpected) in [
        (InvokedAs::Program, "belay", "kubectl belay"),
        (InvokedAs::Plugin, "kubectl belay", "\n  belay "),
    ] {
        let parsed = invoked_as.command().try_get_matches_from([
            invoked_as.executable(),
            "explain",
            "--help",
        ]);
        let help = parsed.unwrap_err().to_string();
        assert!(help.contains(&format!("Usage: {name} explain")), "{help}");
        assert!(help.contains(&format!("\n  {name} explain pod")), "{help}");
        assert!(!help.contains(unexpected), "{help}");
    }
}

#[test]
fn command_line_definition_is_valid() {
    InvokedAs::Program.command().debug_assert();
}

#[test]
fn kubectl_habits_get_the_intended_flag() {
    let table = [
        ("belay plan dump.yaml", "use '--from"),
        ("belay plan -f dump.yaml", "use '--from"),
        ("belay forecast --all -f a.yaml b.yaml", "repeat '-f'"),
        ("belay forecast -k prod", "kubectl kustomize"),
        ("belay fit --kustomize prod", "kubectl kustomize"),
        ("belay forecast -R -f prod", "reads subdirectories"),
        ("belay fit -Rf prod", "reads subdirectories"),
        ("belay forecast -A", "use '--all'"),
        ("belay drain a --delete-local-data", "emptyDir"),
        ("belay drain a --disable-eviction", "kubectl drain"),
        ("belay drain a --from=dump.yaml", "belay forecast"),
        ("belay drain a --evictor=eks", "belay forecast"),
    ];
    for (line, expected) in table {
        let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let error = InvokedAs::Program.parse(&args).unwrap_err().to_string();
        assert!(
            error.contains(expected)
                && !error.contains("-- -")
                && !error.contains("similar argument"),
            "{error}"
        );
    }
}
