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

/// Returns the output of `belay ARGUMENTS` on a terminal of this width.
fn help(invoked_as: InvokedAs, width: usize, arguments: &[&str]) -> String {
    let command = invoked_as.command().term_width(width).no_binary_name(true);
    let error = command.try_get_matches_from(arguments).unwrap_err();
    assert_eq!(error.kind(), clap::error::ErrorKind::DisplayHelp, "{error}");
    error.to_string()
}

/// Returns the lines of a help text's examples.
fn examples(help: &str) -> Vec<&str> {
    help.lines()
        .skip_while(|line| *line != "Examples:")
        .skip(1)
        .take_while(|line| !line.is_empty())
        .collect()
}

#[test]
fn short_help_of_forecast_fits_on_two_screens() {
    let short = help(InvokedAs::Program, 100, &["forecast", "-h"]);
    let lines = short.lines().count();
    assert!(lines <= 55, "{lines} lines:\n{short}");
}

#[test]
fn flags_that_forecast_omits_remain_in_other_help() {
    let long = help(InvokedAs::Program, 100, &["forecast", "--help"]);
    for flag in RARE_FORECAST_FLAGS {
        assert!(long.contains(&format!("\n      --{flag}")), "{flag}");
    }

    let plan = help(InvokedAs::Program, 100, &["plan", "-h"]);
    for expected in ["--prices <FILE>", "--coverage <COVERAGE>", "NodePoolAZ"] {
        assert!(plan.contains(expected), "{expected}:\n{plan}");
    }
}

/// clap wraps a long line without a backslash, so a pasted example would run without its last flags.
#[test]
fn examples_in_short_help_are_not_wrapped() {
    let root = Cli::command();
    let mut requests = vec![vec!["-h"]];
    requests.extend(
        root.get_subcommands()
            .map(|command| vec![command.get_name(), "-h"]),
    );

    for invoked_as in [InvokedAs::Program, InvokedAs::Plugin] {
        for arguments in &requests {
            let unwrapped = help(invoked_as, usize::MAX, arguments);
            let expected = examples(&unwrapped);
            assert!(!expected.is_empty(), "{arguments:?} has no examples");

            for width in [80, 100] {
                let wrapped = help(invoked_as, width, arguments);
                assert_eq!(
                    examples(&wrapped),
                    expected,
                    "at {width} columns; shorten the example, or split it with a backslash"
                );
            }
        }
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
        ("belay drain a --disable-eviction", "--override-budget"),
        ("belay drain a --from=dump.yaml", "belay forecast"),
        ("belay drain a --evictor=eks", "belay forecast"),
    ];
    for (line, expected) in table {
        let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let error = InvokedAs::Program.parse(args).unwrap_err().to_string();
        assert!(
            error.contains(expected)
                && !error.contains("-- -")
                && !error.contains("similar argument"),
            "{error}"
        );
    }
}

fn parse(line: &str) -> Result<ArgMatches, clap::Error> {
    let args = line.split(' ').map(OsString::from).collect();
    InvokedAs::Program.parse(args)
}

#[test]
fn connection_flags_mean_the_same_before_the_subcommand() {
    for (flags, subcommand, rest) in [
        ("--context prod", "drain", "node-1"),
        ("--context=prod --kubeconfig a=b", "forecast", "--all"),
        ("--context drain", "forecast", "node-1"),
        ("--as me --as-group a --as-group b", "plan", "-o json"),
        ("--request-timeout 5s -n shop", "explain", "pod web"),
        ("-nshop", "explain", "pod web"),
        ("--namespace=shop", "fit", "-o json"),
    ] {
        let before = parse(&format!("belay {flags} {subcommand} {rest}")).unwrap();
        let after = parse(&format!("belay {subcommand} {flags} {rest}")).unwrap();
        assert_eq!(before, after, "{flags}");
    }
}

#[test]
fn errors_after_leading_flags_name_the_cause() {
    for (line, expected) in [
        ("belay --context prod", "Commands:"),
        ("belay --context", "Commands:"),
        ("belay --context prod --help", "Commands:"),
        ("belay --context prod help drain", "Usage: belay drain"),
        ("belay -n shop drain node-1", "'--pod-selector'"),
        ("belay --context prod forcast", "'forecast'"),
        ("belay --context a drain n --context b", "multiple times"),
        ("belay --context prod crds", "argument '--context'"),
        ("belay --context prod forecast -A", "use '--all'"),
        ("belay --yes drain node-1", "argument '--yes'"),
    ] {
        let error = parse(line).unwrap_err().to_string();
        assert!(error.contains(expected), "{line}: {error}");
    }
}
