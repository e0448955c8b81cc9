//! Tests the errors for invalid input.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;

/// A list of one node, without the list's trailing `kind`.
const LIST: &str =
    "apiVersion: v1\nitems:\n- apiVersion: v1\n  kind: Node\n  metadata:\n    name: a\n";

fn read_error(bytes: &[u8]) -> String {
    read_bytes("f", bytes)
        .map(|(objects, _)| names(&objects))
        .unwrap_err()
}

fn stray_line_error(line: u64) -> String {
    let advice =
        "indent or delete it, or export the objects again with `-o yaml` and without `2>&1`";
    format!(", line {line}: this line is not part of an object; {advice}")
}

#[test]
fn invalid_input_is_rejected_with_line_and_fix() {
    let log = "W1224 10:00:00.000000    1234 warnings.go:70] v1 Endpoints is deprecated";
    let table: Vec<(String, String)> = vec![
        (String::new(), ": input is empty; check whether the command that produced it failed".into()),
        (" \n\n".into(), ": input is empty; check whether the command that produced it failed".into()),
        ("Warning: v1 Endpoints is deprecated\n".into(), stray_line_error(1)),
        (format!("{log}\n"), stray_line_error(1)),
        ("$ kubectl get nodes -o yaml\n".into(), stray_line_error(1)),
        (format!("me@host:~$ kubectl get no -o yaml\n{LIST}"), stray_line_error(1)),
        (format!("{LIST}$ \n"), stray_line_error(7)),
        (
            format!("{LIST}zsh: killed\n"),
            ", line 7: input contains an error message instead of objects: \"zsh: …\"; fix that error and export it again"
                .into(),
        ),
        (
            format!("{LIST}Error from server (NotFound): nodepools not found\n"),
            stray_line_error(7),
        ),
        (
            r#"{"kind": "Status", "apiVersion": "v1", "message": "nodes is forbidden"}"#.into(),
            ", line 1: input contains an error message instead of objects: \"nodes is forbidden\"; fix that error and \
             export it again"
                .into(),
        ),
        (
            "NAME     STATUS   ROLES    AGE   VERSION\nnode-a   Ready    <none>   1d    v1.36.1\n".into(),
            stray_line_error(1),
        ),
        (
            "\n<!DOCTYPE html>\n<html></html>\n".into(),
            stray_line_error(2),
        ),
        (
            "\0".repeat(100),
            ": input contains NUL bytes, so it is binary or corrupt; export or copy it again; save UTF-16 with a byte order mark".into(),
        ),
        (
            format!("{LIST}    uid: a\n{}", "\0".repeat(100)),
            ", line 8: input contains NUL bytes, so it is binary or corrupt; export or copy it again; save UTF-16 with a byte order mark".into(),
        ),
        (LIST.into(), ", line 3: unexpected end of input in a list item; export or copy it again".into()),
        (
            "apiVersion: v1\nitems:\n".into(),
            ", line 3: unexpected end of input in a list; export or copy it again".into(),
        ),
        (
            "{\"apiVersion\": \"v1\",\n\"items\": [{\"kind\": \"No".into(),
            ", line 2: unexpected end of input in an object; export or copy it again".into(),
        ),
        (
            "==== START logs for container a of pod b/c ====\nlog\n".into(),
            ", line 1: unexpected end of input in a container log; export or copy it again".into(),
        ),
        (
            "replicas: 1\n".into(),
            ": no Kubernetes objects found (no document has a `kind`); export them with `kubectl get … -o yaml`".into(),
        ),
        (
            "BZh9 and so on".into(),
            ": unsupported archive or compression format; extract the files first".into(),
        ),
        (format!("{LIST}  status: \"\nkind: List\n"), ", line 7: unclosed quote; fix the input, or export it again".into()),
        (
            format!("{LIST}  status: {{allocatable: {{cpu: many}}}}\nkind: List\n"),
            ", line 7: status.allocatable.cpu: invalid value, expected a resource quantity, such as 500m, 2 or 1Gi; fix the \
             input, or export it again"
                .into(),
        ),
        (
            format!("{LIST}\tstatus: {{}}\nkind: List\n"),
            ", line 7: found a tab, but YAML must be indented with spaces; fix the input, or export it again".into(),
        ),
        (
            LIST.replace("name: a", "name:\u{a0}a") + "kind: List\n",
            ", line 6: found a no-break space (U+00A0) instead of a space, possibly copied from a web page; fix the \
             input, or export it again"
                .into(),
        ),
        (
            "apiVersion:\u{a0}v1\n".into(),
            ", line 1: found a no-break space (U+00A0) instead of a space, possibly copied from a web page; fix the \
             input, or export it again"
                .into(),
        ),
        (
            LIST.replace("name: a", "name: a\n     uid: a") + "kind: List\n",
            ", line 7: mapping values are not allowed in this context (check the indentation, or quote a value with `: `); fix the \
             input, or export it again".into(),
        ),
        (
            LIST.replace("name: a", "name: a\n    labels: a") + "kind: List\n",
            ", line 7: metadata.labels: invalid type: string, expected a map; fix the input, or export it again".into(),
        ),
        (
            LIST.replace("name: a", "name:") + "kind: List\n",
            ", line 3: Node has no metadata.name, which is required in a cluster dump; fix the input, or export it again".into(),
        ),
        (
            LIST.replace("name: a", "uid: a") + "kind: List\n",
            ", line 3: Node has no metadata.name, which is required in a cluster dump; fix the input, or export it again"
                .into(),
        ),
        (
            "{\"apiVersion\": \"v1\", \"kind\": \"Node\",\n\"metadata\": {\"name\": [7]}}".into(),
            ", line 2: metadata.name: invalid type: list, expected a string; fix the input, or export it again".into(),
        ),
        (
            format!("{LIST}  metadata:\n    name: b\nkind: List\n"),
            ", line 7: duplicate field, so a `---` or a `- ` may be missing; fix the input, or export it again".into(),
        ),
        (
            format!("{LIST}  spec:\n    taints:\n    - key: a\n      key: b\nkind: List\n"),
            ", line 10: duplicate field, so a `---` or a `- ` may be missing; fix the input, or export it again".into(),
        ),
        (
            r#"{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}, "metadata": {"name": "b"}}"#.into(),
            ", line 1: duplicate field `metadata`; fix the input, or export it again".into(),
        ),
        (
            r#"{"apiVersion": "belay.dev/v1alpha1", "kind": "ClusterSnapshot", "format": 9}"#.into(),
            ", line 1: snapshot format 9 is not supported (this version of belay reads up to format 1); upgrade belay"
                .into(),
        ),
    ];
    for (text, expected) in &table {
        assert_eq!(
            read_error(text.as_bytes()),
            format!("cannot read f{expected}"),
            "{text}"
        );
    }
}

#[test]
fn corrupt_gzip_is_rejected() {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder
        .write_all(format!("{LIST}kind: List\n").as_bytes())
        .unwrap();
    let compressed = encoder.finish().unwrap();
    for bytes in [&compressed[..20], &[0x1f, 0x8b, 8, 0][..]] {
        let error = read_error(bytes);
        assert!(
            error.contains("compressed data is corrupt or truncated"),
            "{error}"
        );
    }
    let mut corrupted = compressed.clone();
    corrupted[15] ^= 0x55;
    let error = read_error(&corrupted);
    assert!(
        error.contains("compressed data is corrupt or truncated"),
        "{error}"
    );
}

#[test]
fn gzip_nesting_and_alias_bombs_are_rejected() {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let secret = format!(
        "- apiVersion: v1\n  kind: Secret\n  data: {}\n",
        "a".repeat(1 << 20)
    );
    encoder
        .write_all(b"apiVersion: v1\nkind: List\nitems:\n")
        .unwrap();
    (0..20).for_each(|_| encoder.write_all(secret.as_bytes()).unwrap());
    let bomb = read_error(&encoder.finish().unwrap());
    assert!(
        bomb.contains("compression ratio exceeds the limit of 200:1"),
        "{bomb}"
    );

    let deep =
        |open: &str, close: &str| format!("{}{}", open.repeat(100_000), close.repeat(100_000));
    let aliases = (1..12).fold(
        "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned(),
        |text, level| {
            let before = format!("*a{}, ", level - 1).repeat(9);
            format!("{text}a{level}: &a{level} [{before}]\n")
        },
    );
    let table = [
        (deep("[", "]"), "line 1: recursion limit exceeded"),
        (
            deep("{\"a\":", "}"),
            "line 1: values are nested more than 64 levels deep",
        ),
        (
            format!("kind: Node\nmetadata:\n  name: a\n  x: {}", deep("[", "]")),
            "line 4: recursion limit exceeded",
        ),
        (
            format!("apiVersion: v1\nkind: Node\n{aliases}metadata: {{name: *a11}}\n"),
            "line 9: YAML alias expansion exceeds the size limit",
        ),
    ];
    for (text, expected) in table {
        let error = read_error(text.as_bytes());
        assert_eq!(
            error,
            format!("cannot read f, {expected}; fix the input, or export it again")
        );
    }
}

#[test]
fn repeated_stdin_is_rejected() {
    let error = Cluster::read(&[Source::Stdin, Source::Stdin])
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("standard input") && error.contains("specify `-` only once"),
        "{error}"
    );
}

#[test]
fn double_compression_and_color_codes_are_named() {
    let table = [
        (forms::gzip(&forms::gzip(LIST.as_bytes())), "gzip twice"),
        (
            b"\x1b[1;39m{\n  \x1b[0m\x1b[34;1m\"apiVersion\"\x1b[0m: 1}".to_vec(),
            "color codes",
        ),
        (
            b"{\n  \"\x1b[96mapiVersion\x1b[0m\": 1}".to_vec(),
            "color codes",
        ),
        (b"\x1b[36mapiVersion\x1b[0m: v1\n".to_vec(), "color codes"),
    ];
    for (bytes, expected) in table {
        let error = read_error(&bytes);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn lists_can_be_nested_four_deep() {
    let nested = |depth| {
        format!(
            "{}{}{}",
            r#"{"apiVersion":"v1","kind":"List","items":["#.repeat(depth),
            skipped::node("a"),
            "]}".repeat(depth)
        )
    };
    assert!(read_bytes("f", nested(4).as_bytes()).is_ok());
    assert!(read_error(nested(5).as_bytes()).contains("more than 4 levels"));
}

#[test]
fn large_document_is_rejected_only_if_it_has_aliases() {
    let padding = format!(
        "- apiVersion: v1\n  kind: Secret\n  data: {}\n",
        "a".repeat(1 << 20)
    )
    .repeat(33);
    let document = |labels: &str| {
        let node = format!(
            "- apiVersion: v1\n  kind: Node\n  metadata:\n    name: b\n    labels: {labels}\n"
        );
        format!("{LIST}    labels: &shared {{a: b}}\n{padding}{node}kind: List\n")
    };
    assert!(read_error(document("*shared").as_bytes()).contains("limit of 32 MiB"));
    assert!(read_bytes("f", document("{").as_bytes()).is_ok());

    let aliases = "- *shared\n".repeat(500);
    let early = format!("{LIST}    labels: &shared {{a: b}}\n{aliases}{padding}kind: List\n");
    assert!(read_error(early.as_bytes()).contains("limit of 32 MiB"));
}

#[test]
fn many_aliases_need_their_anchor() {
    let document = |anchor: &str, count: usize| {
        let node = |number| {
            format!(
                "- {{apiVersion: v1, kind: Node, metadata: {{name: n{number}, labels: *shared}}}}\n"
            )
        };
        let nodes: String = (0..count).map(node).collect();
        format!("{LIST}    labels: {anchor} {{a: b}}\n{nodes}kind: List\n")
    };
    let count = |text: String| read_bytes("f", text.as_bytes()).unwrap().0.len();
    assert_eq!(count(document("&shared", 500)), 501);
    assert_eq!(count(document("", 3)), 1);
    assert!(read_error(document("", 500).as_bytes()).contains("alias"));
}
