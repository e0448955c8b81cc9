//! The layers that `docs/architecture.md` tells of, against the code.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::{ARCHITECTURE_PAGE, read, root, sources};

/// What only tests compile, by the name of a file or folder.
const OF_TESTS: [&str; 6] = ["tests", "testing", "model", "properties", "presets", "docs_test"];

/// For each top module of a package, the others that its code names.
fn imports(package: &str) -> BTreeMap<String, BTreeSet<String>> {
    let (folder, mut all) = (root().join(package), BTreeMap::<String, BTreeSet<String>>::new());
    for file in sources(&folder) {
        let path = file.strip_prefix(&folder).expect("it is in there").with_extension("");
        let parts: Vec<&str> = path.iter().filter_map(|part| part.to_str()).collect();
        if parts.iter().any(|part| OF_TESTS.contains(part) || part.ends_with("_tests")) {
            continue;
        }
        let text = std::fs::read_to_string(&file).expect("a file");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().lines();
        // In a top module's own file `super` is the package.
        let roots = if matches!(parts[..], [_] | [_, "mod"]) { &["crate::", "super::"][..] } else { &["crate::"] };
        let paths = code
            .filter(|line| !line.trim_start().starts_with("//"))
            .flat_map(|line| roots.iter().flat_map(move |root| line.split(root).skip(1)));
        let names = paths.flat_map(|rest| match rest.strip_prefix('{') {
            Some(list) => list.split(',').map(first_word).collect(),
            None => vec![first_word(rest)],
        });
        all.entry(parts[0].to_owned()).or_default().extend(names.filter(|name| name != parts[0]));
    }
    all
}

fn first_word(text: &str) -> String {
    text.trim_start().chars().take_while(|letter| letter.is_alphanumeric() || *letter == '_').collect()
}

/// What remains when those are taken away again and again that import none of the rest.
fn in_or_above_circles(mut modules: BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    loop {
        let left: BTreeSet<String> = modules.keys().cloned().collect();
        modules.retain(|_, imported| !imported.is_disjoint(&left));
        if modules.len() == left.len() {
            return modules.into_keys().collect();
        }
    }
}

#[test]
fn the_modules_of_decide_form_no_circle() {
    let mut modules = imports("decide/src");
    assert_eq!(in_or_above_circles(modules.clone()), [] as [String; 0], "{modules:#?}");
    modules.entry("view".to_owned()).or_default().insert("hold".to_owned());
    assert!(in_or_above_circles(modules).contains(&"view".to_owned()), "a circle would not be found");
}

#[test]
fn webhook_and_controllers_do_not_import_each_other() {
    let modules = imports("src");
    for (module, other) in [("webhook", "controllers"), ("controllers", "webhook")] {
        assert!(modules[module].contains("cluster") && !modules[module].contains(other), "{module} imports {other}");
        assert!(!modules["cluster"].contains(module), "cluster imports {module}");
    }
}

#[test]
fn every_file_and_function_that_the_architecture_names_is_there() {
    let page = read(ARCHITECTURE_PAGE);
    let packages = ["src", "core", "decide", "simulate", "webhook-certs", "webhook-server"];
    let files: Vec<_> = packages.iter().flat_map(|package| sources(&root().join(package))).collect();
    // The laws have a test of their own.
    let words = page.split("## The laws").next().unwrap_or_default().split('`').skip(1).step_by(2);
    for word in words {
        let (file, function) = word.split_once("::").unwrap_or((word, ""));
        if Path::new(file).extension().is_some_and(|kind| kind == "rs") {
            let name = function.rsplit("::").next().unwrap_or_default();
            let defines =
                |text: String| ["fn", "struct", "enum"].iter().any(|item| text.contains(&format!("{item} {name}")));
            let has_it = |path| word == file || defines(std::fs::read_to_string(path).expect("a file"));
            assert!(files.iter().any(|path| path.ends_with(file) && has_it(path)), "there is no {word}");
        }
    }
}
