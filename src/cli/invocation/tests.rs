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
    for (file, called) in table {
        assert_eq!(InvokedAs::from_arg0(Some(OsStr::new(file))), called, "{file}");
    }
    assert_eq!(InvokedAs::from_arg0(None), InvokedAs::Program);
}

#[test]
fn help_uses_invoked_name_in_usage_and_examples() {
    for (called, name, other) in
        [(InvokedAs::Program, "belay", "kubectl belay"), (InvokedAs::Plugin, "kubectl belay", "\n  belay ")]
    {
        let asked = called.command().try_get_matches_from([called.executable(), "explain", "--help"]);
        let help = asked.unwrap_err().to_string();
        assert!(help.contains(&format!("Usage: {name} explain")), "{help}");
        assert!(help.contains(&format!("\n  {name} explain pod")), "{help}");
        assert!(!help.contains(other), "{help}");
    }
}

#[test]
fn command_line_definition_is_valid() {
    InvokedAs::Program.command().debug_assert();
}
