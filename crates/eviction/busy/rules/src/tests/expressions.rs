//! Tests for expression compilation and its errors.

use crate::expression::{CompileError, Expression, MAX_LENGTH};
use crate::testing::preset_rules;

const ALL: [&str; 4] = ["pod", "owner", "linked", "now"];

fn compile(text: &str) -> Result<Expression, CompileError> {
    Expression::compile(text, &ALL)
}

fn compile_result(text: &str) -> String {
    compile(text).map_or_else(|error| error.to_string(), |_| "accepted".to_owned())
}

#[test]
fn syntax_error_includes_position() {
    for (text, expected) in [
        ("", "line 1, column 1: mismatched input '<EOF>'"),
        (
            "  // a comment alone",
            "line 1, column 21: mismatched input '<EOF>'",
        ),
        ("pod.x ==", "line 1, column 9: mismatched input '<EOF>'"),
        (
            "pod.x == 1 &&\n\n  ) pod.y",
            "line 3, column 3: extraneous input ')'",
        ),
        ("pod.x = 1", "line 1, column 7: invalid CEL at '= '"),
        ("pod.x & pod.y", "line 1, column 7: invalid CEL at '& '"),
        (
            "pod.x == 'open",
            "line 1, column 10: invalid CEL at ''open'",
        ),
        ("pod.\u{e4}", "line 1, column 5: invalid CEL at '\u{e4}'"),
        ("for == 1", "line 1, column 1: reserved identifier: for"),
        (
            "pod.x == 99999999999999999999",
            "line 1, column 10: invalid int literal",
        ),
        (
            "has(pod)",
            "line 1, column 5: invalid argument to has() macro: the argument must be a field such as pod.status; to \
             test for a map key, write 'key' in pod.metadata.labels",
        ),
        (
            "linked.exists(1, true)",
            "line 1, column 15: argument must be a simple name",
        ),
        // Syntax that Kubernetes' CEL supports and this implementation does not.
        (
            "pod.?x.orValue(true)",
            "line 1, column 4: unsupported syntax '.?'",
        ),
        ("pod.`a.b`", "line 1, column 4: unsupported syntax: '`'"),
    ] {
        assert_eq!(compile_result(text), expected, "{text:?}");
    }
}

#[test]
fn unknown_variable_position_skips_lookalikes() {
    for (text, position) in [
        ("foo", "line 1, column 1"),
        ("pod.x && foo", "line 1, column 10"),
        ("pod.foo == foo", "line 1, column 12"),
        ("pod . foo == foo", "line 1, column 14"),
        ("'foo' == foo", "line 1, column 10"),
        ("\"a'foo\" == foo", "line 1, column 12"),
        (r"'\'foo' == foo", "line 1, column 12"),
        (r"r'\' == foo", "line 1, column 9"),
        ("'''foo'\nfoo''' == foo", "line 2, column 11"),
        ("// foo\npod.x == foo", "line 2, column 10"),
        ("foobar.x || foo", "line 1, column 1"),
        ("pod.x &&\n  foo", "line 2, column 3"),
        ("'\u{e4}\u{e4}' == foo", "line 1, column 9"),
        // The first of two.
        ("pod.x || zoo || foo", "line 1, column 10"),
    ] {
        let message = compile_result(text);
        assert!(
            message.starts_with(&format!("{position}: unknown variable ")),
            "{text:?}: {message}"
        );
    }
}

#[test]
fn expression_reads_only_variables_of_its_rule() {
    for (known, text, expected) in [
        (
            &["pod", "now"][..],
            "owner.x",
            "line 1, column 1: unknown variable owner; available variables: pod, now",
        ),
        (
            &["pod", "now"],
            "pod.x || linked.size() > 0",
            "line 1, column 10: unknown variable linked; available variables: pod, now",
        ),
        (
            &["pod", "owner", "now"],
            "pod.owner == owner.pod",
            "accepted",
        ),
        // A comprehension variable can shadow a rule variable.
        (&["pod", "now"], "pod.x.exists(owner, owner.y)", "accepted"),
        (
            &["pod", "now"],
            "pod.x.exists(one, one.y) && one.z",
            "line 1, column 14: unknown variable one; available variables: pod, now",
        ),
        (
            &["pod", "now"],
            "Owner{name: 'a'} == pod",
            "line 1, column 1: unknown variable Owner; available variables: pod, now",
        ),
        // The parser's names for accumulators.
        (
            &["pod", "now"],
            "__result__",
            "line 1, column 1: unknown variable __result__; available variables: pod, now",
        ),
        (
            &["pod", "now"],
            "pod.x.exists(one, @result)",
            "line 1, column 19: invalid CEL at '@'",
        ),
        (
            &["pod", "now"],
            "@ordered(pod.x)",
            "line 1, column 1: invalid CEL at '@'",
        ),
    ] {
        let message = Expression::compile(text, known)
            .map_or_else(|error| error.to_string(), |_| "accepted".to_owned());
        assert_eq!(message, expected, "{text:?}");
    }
}

#[test]
fn unknown_function_is_rejected_at_compile_time() {
    for (text, expected) in [
        ("frob(pod)", "line 1, column 1: unknown function frob"),
        ("_frob(pod)", "line 1, column 1: unknown function _frob"),
        (
            "pod.frob == 1 && pod.x.frob()",
            "line 1, column 24: unknown function frob",
        ),
        (
            "true || pod.x.lowerAscii() == 'a'",
            "line 1, column 15: unknown function lowerAscii",
        ),
        // With the wrong number of arguments, these are not parsed as macros.
        (
            "linked.exists(pod)",
            "line 1, column 8: unknown function exists",
        ),
        (
            "has(pod.x, pod.y)",
            "line 1, column 1: unknown function has",
        ),
    ] {
        assert_eq!(compile_result(text), expected, "{text:?}");
    }
}

#[test]
fn non_boolean_constant_is_rejected() {
    for text in ["1", "'true'", "null", "1.5", "[true]", "{'a': true}"] {
        assert_eq!(
            compile_result(text),
            "expression is a constant that is not a boolean",
            "{text}"
        );
    }
    for text in ["true", "false", "(true)", "!false", "1 == 1"] {
        assert_eq!(compile_result(text), "accepted", "{text}");
    }
}

#[test]
fn presets_are_well_within_limits() {
    for rule in preset_rules() {
        for (state, text) in &rule.states {
            assert!(
                text.len() * 4 <= MAX_LENGTH,
                "{} {state:?} has {} bytes",
                rule.name,
                text.len()
            );
            // A user's copy still compiles at three times the size.
            assert_eq!(
                compile_result(&format!("({text}) && ({text}) && ({text})")),
                "accepted",
                "{} {state:?}",
                rule.name
            );
        }
    }
}

#[test]
fn expression_length_is_limited() {
    let expression_of_length = |bytes: usize| format!("pod.x == '{}'", "x".repeat(bytes - 11));
    assert_eq!(
        compile_result(&expression_of_length(MAX_LENGTH)),
        "accepted"
    );
    assert_eq!(
        compile_result(&expression_of_length(MAX_LENGTH + 1)),
        "expression is 2049 bytes long; the limit is 2048"
    );
    assert_eq!(
        compile_result(&"(".repeat(1 << 20)),
        "expression is 1048576 bytes long; the limit is 2048"
    );
    // Bytes, not characters.
    assert_eq!(
        compile_result(&format!("pod.x == '{}'", "\u{e4}".repeat(1024))),
        "expression is 2059 bytes long; the limit is 2048"
    );
}

/// Nests each CEL construct as deeply as the length limit allows.
#[test]
fn no_expression_exhausts_the_stack() {
    let nested = |open: &str, close: &str| {
        let depth = (MAX_LENGTH - 16) / (open.len() + close.len());
        format!("{}pod{}", open.repeat(depth), close.repeat(depth))
    };
    let too_deep = "expression is nested deeper than 32 levels; simplify it";
    for (text, expected) in [
        (nested("(", ")"), too_deep),
        (nested("[", "]"), too_deep),
        (nested("{1:", "}"), too_deep),
        (nested("{1:[", "]}"), too_deep),
        (nested("size(", ")"), too_deep),
        (nested("linked.all(x,", ")"), too_deep),
        (nested("linked.map(x,", ")"), too_deep),
        (nested("pod[", "]"), too_deep),
        (nested("pod?pod:", ""), too_deep),
        (nested("pod?(", "):pod"), too_deep),
        (nested("!(", ")"), too_deep),
        (nested("-(", ")"), too_deep),
        (nested("", ".b"), too_deep),
        (nested("", "[0]"), too_deep),
        (nested("", "['b']"), too_deep),
        (nested("", ".size()"), too_deep),
        (nested("", ".map(x,x)"), too_deep),
        (nested("", "+1"), too_deep),
        (nested("", "-1"), too_deep),
        (nested("", "*pod"), too_deep),
        (nested("", "==pod"), too_deep),
        (nested("", " in pod"), too_deep),
        (nested("pod+(", ")"), too_deep),
        (nested("pod&&(", ")"), too_deep),
        (nested("(pod)||(", ")"), too_deep),
        // The parser cancels pairs of unary operators, and balances chains of `&&` and `||`.
        (nested("!", ""), "accepted"),
        (nested("-", ""), "accepted"),
        (nested("", "&&pod"), "accepted"),
        (nested("", "||pod"), "accepted"),
    ] {
        assert_eq!(compile_result(&text), expected, "{}…", &text[..32]);
    }
    // Text that does not parse.
    for text in [
        "(",
        "[",
        "{",
        "!(",
        "pod[",
        "pod.",
        "pod?",
        "pod?pod:",
        "linked.all(",
        "has(",
        "'",
        "\"\"\"",
        "\\",
        "pod+",
        ")",
        "&",
    ] {
        let text = text.repeat(MAX_LENGTH / text.len());
        assert_ne!(compile_result(&text), "accepted", "{}…", &text[..16]);
    }
    assert_ne!(compile_result(&nested("has(", ".x)")), "accepted");
    assert_ne!(compile_result(&nested("pod?", ":pod")), "accepted");
}

#[test]
fn expression_cost_is_limited() {
    for text in [
        "linked.exists(a, linked.exists(b, a.metadata.name == b.metadata.name && a.status.phase != b.status.phase))",
        "linked.all(a, a.spec.containers.exists_one(b, has(b.name) && b.name == 'runner'))",
        "linked.map(a, a.metadata.name) == ['x']",
        "linked.filter(a, a.status.phase == 'Running').size() > 2",
        "linked.filter(a, has(a.status)).map(a, a.status.phase).exists(a, a == 'Running')",
        "linked.exists(a, a.metadata.name.matches('^x-[0-9]+$'))",
        "(linked + pod.list).exists(a, a == pod)",
        "[1, 2, 3].exists(a, [1, 2, 3].exists(b, [1, 2, 3].exists(c, a + b == c)))",
        "linked.exists(a, ['x', 'y'].exists(b, ['m', 'n'].exists(c, a.name == b + c)))",
    ] {
        assert_eq!(compile_result(text), "accepted", "{text}");
    }
    let doubled = |text: &str| format!("({text} + {text})");
    let sum = doubled(&doubled(&doubled("linked")));
    for text in [
        "linked.exists(a, linked.exists(b, linked.exists(c, a == b && b == c)))",
        // This takes 45 seconds on 256 pods.
        "linked.map(a, linked.map(b, b)).size() == 256",
        "linked.exists(a, linked.filter(b, b.x == a.x).size() > 1)",
        "linked.filter(a, linked.filter(b, b.x == a.x).size() > 1).size() > 1",
        "linked.map(a, [linked, linked, linked, linked]).size() == 256",
        "linked.exists(a, linked.exists(b, a.metadata.name.matches(b.metadata.name)))",
        &format!("{sum}.exists(a, {sum}.exists(b, a == b))"),
        "linked.map(a, linked).exists(a, a.exists(b, linked.exists(c, b == c)))",
    ] {
        assert_eq!(
            compile_result(text),
            "expression is too expensive for lists of 256 entries; avoid map or filter inside a loop, matches inside \
             two loops, and more than two nested exists, exists_one or all",
            "{text}"
        );
    }
}
