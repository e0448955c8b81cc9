//! Tests support bundles, must-gathers and Insights archives, as directories and as archives.

use std::io::{Cursor, Write as _};

use belay_messages::WarningReason::{PartialInput, UnreadableObject};
use zip::write::SimpleFileOptions;

use super::forms::gzip;
use super::skipped::{node, reasons};
use super::*;

type Files = Vec<(String, Vec<u8>)>;

fn files(files: &[(&str, &str)]) -> Files {
    files
        .iter()
        .map(|(path, text)| ((*path).to_owned(), text.as_bytes().to_vec()))
        .collect()
}

fn tar(files: &Files) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        archive
            .append_data(&mut header, path, bytes.as_slice())
            .unwrap();
    }
    archive.into_inner().unwrap()
}

fn zip(files: &Files) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (path, bytes) in files {
        archive
            .start_file(path.as_str(), SimpleFileOptions::default())
            .unwrap();
        archive.write_all(bytes).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

/// Returns two nodes and a pod, among files without objects.
fn bundle() -> Files {
    let pods =
        r#"[{"metadata": {"name": "web", "namespace": "shop"}, "spec": {"containers": []}}]"#;
    let mut files = files(&[
        ("b/cluster-resources/nodes.json", &node("a").to_string()),
        (
            &format!("b/cluster-resources/pods/{}.json", "long".repeat(40)),
            pods,
        ),
        ("b/helm/errors.json", r#"["release: not found"]"#),
        ("b/analysis.json", "null"),
        ("b/scalar.json", "\"text\"\n"),
        ("b/other.json", r#"{"kind": {"a": 1}, "items": [1, [2]]}"#),
        ("b/values.yaml", "- a\n- b: c\n"),
        ("b/pod.log", "{not JSON"),
        ("b/.hidden/node.json", &node("hidden").to_string()),
        ("__MACOSX/b/._nodes.json", "\0\u{5}"),
    ]);
    files.push((
        "b/node.json.gz".to_owned(),
        gzip(node("b").to_string().as_bytes()),
    ));
    files
}

#[test]
fn directory_and_archives_give_the_same_objects_and_warnings() {
    let table = [
        (("b/version.yaml", "version: 1\n"), None),
        (
            ("b/pdb.yaml.txt", "a"),
            Some((PartialInput, "b/pdb.yaml.txt")),
        ),
        (
            ("b/pdb.yaml.xz", "a"),
            Some((PartialInput, "b/pdb.yaml.xz")),
        ),
        (("b/shop.tgz", "a"), Some((PartialInput, "b/shop.tgz"))),
        (
            ("b/pdb", "---\napiVersion: v1\n"),
            Some((PartialInput, "b/pdb")),
        ),
        (
            ("b/pdb.out", "{\n  \"apiVersion\": \"v1\""),
            Some((PartialInput, "b/pdb.out")),
        ),
        (
            (
                "b/pdb",
                "$ kubectl get pdb -o yaml\nWarning: old\napiVersion: v1\n",
            ),
            Some((PartialInput, "b/pdb")),
        ),
        (("b/timestamp", "2026-12-24"), None),
        (("b/logs.txt", "{\"apiVersion\": \"v1\"}"), None),
        (("b/audit.log.gz", "a"), None),
        (
            ("b/broken.json", "{\"kind\": "),
            Some((UnreadableObject, "b/broken.json, line 1")),
        ),
        (
            ("b/binary.json", "\0\0\0\0\0"),
            Some((UnreadableObject, "b/binary.json: input contains NUL")),
        ),
        (("b/pods.yaml", ""), Some((PartialInput, "1 file is empty"))),
        (
            ("b/cluster-resources/pods-errors.json", "[\"forbidden\"]"),
            Some((PartialInput, "pods-errors.json")),
        ),
        (
            ("b/cluster-scoped-resources/a.yaml", "a: b\n"),
            Some((PartialInput, "must-gather")),
        ),
        (
            ("insights-operator/gathers.json", "{}"),
            Some((PartialInput, "Insights archive")),
        ),
    ];
    for (extra, expected) in table {
        let files = [bundle(), files(&[extra])].concat();
        let dir = TempDir::new();
        for (path, bytes) in &files {
            let path = dir.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, bytes).unwrap();
        }
        let archives = [tar(&files), gzip(&tar(&files)), zip(&files)];
        for result in archives
            .iter()
            .map(|bytes| read_bytes("any name", bytes))
            .chain([read_paths(&[dir.path()])])
        {
            let (objects, info) = result.unwrap();
            assert_eq!(
                names(&objects),
                ["Node a", "Node b", "Pod shop/web"],
                "{extra:?}"
            );
            let warnings = info.input_warnings();
            assert_eq!(
                reasons(&info),
                Vec::from_iter(expected.map(|(reason, _)| reason)),
                "{warnings:?}"
            );
            assert!(
                expected.is_none_or(|(_, text)| warnings[0].message.contains(text)),
                "{warnings:?}"
            );
        }
    }
}

#[test]
fn truncated_file_or_failed_essential_list_is_known_to_be_incomplete() {
    let table = [
        (("b/version.yaml", "version: 1\n"), false),
        (("b/pods.yaml", ""), true),
        (("b/cluster-resources/pvs-errors.json", "[]"), false),
        (
            (
                "b/cluster-resources/pod-disruption-budgets-errors.json",
                "[]",
            ),
            true,
        ),
        (("b/budget.json", "{\"kind\": "), true),
    ];
    for (extra, expected) in table {
        let cluster = Cluster::from_reader(
            "bundle",
            tar(&[bundle(), files(&[extra])].concat()).as_slice(),
        )
        .unwrap();
        let mut snapshot = Vec::new();
        cluster.write(&mut snapshot).unwrap();
        for read in [
            cluster,
            Cluster::from_reader("snapshot", snapshot.as_slice()).unwrap(),
        ] {
            assert_eq!(
                read.info.context().source.has_incomplete_file,
                expected,
                "{extra:?}"
            );
        }
    }
}

#[test]
fn tar_can_be_piped_but_zip_cannot() {
    let cluster = Cluster::from_reader("pipe", gzip(&tar(&bundle())).as_slice()).unwrap();
    assert_eq!(cluster.objects.len(), 3);
    let error = Cluster::from_reader("pipe", zip(&bundle()).as_slice()).unwrap_err();
    assert!(matches!(error.cause, Cause::ZipInPipe), "{error}");
}

#[test]
fn truncated_archive_or_gzip_gives_earlier_objects_and_a_warning() {
    let (plain, compressed) = (tar(&bundle()), gzip(&tar(&bundle())));
    let lines = gzip(
        (0..500)
            .map(|index| node(&index.to_string()).to_string() + "\n")
            .collect::<String>()
            .as_bytes(),
    );
    // The first member of the tar archive ends at byte 1024.
    for bytes in [
        &plain[..1024],
        &plain[..1100],
        &compressed[..compressed.len() - 60],
        &lines[..lines.len() / 2],
    ] {
        let (objects, info) = read_bytes("f", bytes).unwrap();
        assert!(!objects.is_empty());
        assert!(
            info.input_warnings()[0].message.contains("truncated"),
            "{info:?}"
        );
    }
}

#[test]
fn invalid_archives_and_bombs_are_rejected() {
    let spaces = |mebibytes: usize| vec![b' '; mebibytes << 20];
    let inner = gzip(&spaces(1));
    let nested: Files = (0..20)
        .map(|index| (format!("{index}.json.gz"), inner.clone()))
        .collect();
    let mut bad_header = tar(&bundle());
    bad_header[1024] ^= 1;
    let mut bad_checksum = gzip(&tar(&bundle()));
    let checksum = bad_checksum.len() - 8;
    bad_checksum[checksum] ^= 1;
    let table = [
        (tar(&files(&[("a.txt", "a")])), "archive contains no .yaml"),
        (
            zip(&files(&[("a.json", "{")])),
            "f/a.json, line 1: unexpected end of input",
        ),
        (
            tar(&bundle())[..520].to_vec(),
            "unexpected end of input in an archive",
        ),
        (zip(&bundle())[..600].to_vec(), "archive is corrupt"),
        (bad_header, "archive is corrupt"),
        (bad_checksum, "compressed data is corrupt"),
        (
            tar(&files(&[(&"a".repeat(2 << 20), "")])),
            "a tar header is too large",
        ),
        (
            gzip(&tar(&vec![("a.log".to_owned(), spaces(20))])),
            "compression ratio",
        ),
        (
            zip(&vec![("a.json".to_owned(), spaces(20))]),
            "compression ratio",
        ),
        (gzip(&tar(&nested)), "compression ratio"),
    ];
    for (bytes, expected) in table {
        let error = read_bytes("f", &bytes)
            .map(|(objects, _)| names(&objects))
            .expect_err(expected);
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn skipped_links_are_named() {
    let (dir, text) = (TempDir::new(), node("a").to_string());
    dir.write("node.json", &text);
    let mut tar = tar::Builder::new(Vec::new());
    tar.append_path_with_name(dir.path().join("node.json"), "node.json")
        .unwrap();
    let mut zip =
        zip::ZipWriter::new_append(Cursor::new(zip(&files(&[("node.json", &text)])))).unwrap();
    let (soft, hard) = (tar::EntryType::Symlink, tar::EntryType::Link);
    for (name, target, kind) in [
        ("pdb.yaml", "missing", hard),
        ("shop", ".", soft),
        ("pod.log", "missing", soft),
    ] {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(0);
        tar.append_link(&mut header, name, target).unwrap();
        zip.add_symlink(name, target, SimpleFileOptions::default())
            .unwrap();
        #[cfg(unix)]
        std::os::unix::fs::symlink(target, dir.path().join(name)).unwrap();
    }
    let archives = [
        tar.into_inner().unwrap(),
        zip.finish().unwrap().into_inner(),
    ];
    for result in archives
        .iter()
        .map(|bytes| read_bytes("f", bytes))
        .chain(cfg!(unix).then(|| read_paths(&[dir.path()])))
    {
        let [warning] = result.unwrap().1.input_warnings().try_into().unwrap();
        assert!(
            ["2 links", "/pdb.yaml", "/shop"]
                .iter()
                .all(|text| warning.message.contains(text)),
            "{warning:?}"
        );
    }
}

#[test]
fn v7_tar_is_read() {
    let (mut archive, mut header, text) = (
        tar::Builder::new(Vec::new()),
        tar::Header::new_old(),
        node("a").to_string(),
    );
    header.set_size(text.len() as u64);
    archive
        .append_data(&mut header, "node.json", text.as_bytes())
        .unwrap();
    assert_eq!(
        names(&read_bytes("f", &archive.into_inner().unwrap()).unwrap().0),
        ["Node a"]
    );
}

#[test]
fn line_feeds_from_the_input_are_escaped_in_errors() {
    let error = read_bytes("f", &tar(&files(&[("a\nb.json", "{")]))).unwrap_err();
    assert!(error.contains(r"f/a\nb.json, line 1"), "{error}");
    assert!(
        Cause::Malformed("a\nb".to_owned())
            .to_string()
            .starts_with(r"a\nb; ")
    );
}
