use super::*;

#[test]
fn the_files_name_decides_how_the_program_calls_itself() {
    let table = [
        ("/usr/local/bin/belay", InvokedAs::Program),
        ("/home/me/.krew/bin/kubectl-belay", InvokedAs::Plugin),
        ("kubectl-belay.exe", InvokedAs::Plugin),
        ("kubectl_complete-belay", InvokedAs::Completer),
        ("belay-0.1", InvokedAs::Program),
    ];
    for (file, called) in table {
        assert_eq!(InvokedAs::by(Some(OsStr::new(file))), called, "{file}");
    }
    assert_eq!(InvokedAs::by(None), InvokedAs::Program);
}

#[test]
fn help_says_the_name_by_which_it_was_called_in_usage_and_examples() {
    for (called, name, other) in
        [(InvokedAs::Program, "belay", "kubectl belay"), (InvokedAs::Plugin, "kubectl belay", "\n  belay ")]
    {
        let asked = called.command().try_get_matches_from([called.file(), "explain", "--help"]);
        let help = asked.unwrap_err().to_string();
        assert!(help.contains(&format!("Usage: {name} explain")), "{help}");
        assert!(help.contains(&format!("\n  {name} explain pod")), "{help}");
        assert!(!help.contains(other), "{help}");
    }
}

#[test]
fn the_definition_of_the_command_line_holds() {
    InvokedAs::Program.command().debug_assert();
}
