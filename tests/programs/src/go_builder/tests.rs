use super::super::GO_MOD as FILE;
use super::super::{
    ALL_SCHEMAS, DESCHEDULER_PROGRAM, KARPENTER_KWOK, PROMQL, REMOVAL_ORDER, module_dir,
};
use super::*;

const GO_MOD: &str = "module x\nrequire (\n\tgo.etcd.io/etcd/server/v3 v3.7.3 // indirect\n\tk8s.io/kubernetes v1.37.2 \
                      // indirect\n\thelm.sh/helm/v4 v4.3.1\n)\nreplace (\n\tk8s.io/kubernetes => ../fork v0.0.0\n)\n";

/// A temporary Go module in which a shell script replaces `go`.
struct Fake {
    folder: PathBuf,
}

impl Fake {
    fn new(name: &str) -> Self {
        let folder =
            std::env::temp_dir().join(format!("belay-programs-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("go.mod"), GO_MOD).unwrap();
        Self { folder }
    }

    /// In the script, `$6` is the output path and `$9` is the package.
    fn builder(&self, script: &str) -> GoBuilder {
        let go = self.folder.join("go");
        // If this process wrote the file, a concurrent fork could hold it open, and running it would fail with ETXTBSY.
        let write = r#"printf '#!/bin/sh\n%s\n' "$1" > "$0" && chmod 755 "$0""#;
        assert!(
            std::process::Command::new("sh")
                .args(["-c", write])
                .arg(&go)
                .arg(script)
                .status()
                .unwrap()
                .success()
        );
        GoBuilder::new(
            self.folder.clone(),
            FILE,
            self.folder.join("cache"),
            Some(go),
        )
        .unwrap()
    }

    fn cached(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.folder.join("cache"))
            .unwrap()
            .flatten();
        let mut names: Vec<String> = entries
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        names
    }
}

impl Drop for Fake {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

#[test]
fn programs_are_built_once_and_cached_by_version() {
    let fake = Fake::new("once");
    let builder = fake.builder("echo \"$9\" > \"$6\"; echo built >> built");
    let programs = builder.ensure().unwrap();
    assert_eq!(programs.etcd, fake.folder.join("cache/etcd-v3.7.3"));
    assert_eq!(
        std::fs::read_to_string(&programs.helm).unwrap(),
        "helm.sh/helm/v4/cmd/helm\n"
    );
    builder.ensure().unwrap();
    let count = std::fs::read_to_string(fake.folder.join("built"))
        .unwrap()
        .lines()
        .count();
    assert_eq!(count, SOURCES.len());
}

#[test]
fn interrupted_build_is_not_cached() {
    let fake = Fake::new("cut");
    let error = fake
        .builder("echo half > \"$6\"; echo no space left >&2; exit 1")
        .ensure()
        .unwrap_err();
    assert!(format!("{error:#}").contains("no space left"), "{error:#}");
    assert_eq!(fake.cached(), [".kube-apiserver.unfinished", ".lock"]);
    // Like Go, the script refuses to overwrite an incomplete binary.
    let working_builder = fake.builder("test -e \"$6\" && exit 1; echo whole > \"$6\"");
    let programs = working_builder.ensure().unwrap();
    assert_eq!(
        std::fs::read_to_string(programs.kube_apiserver).unwrap(),
        "whole\n"
    );
}

#[test]
fn concurrent_builders_build_each_program_once() {
    let fake = Fake::new("two");
    fake.builder("sleep 0.05; echo x > \"$6\"; echo built >> built");
    let build = || {
        let go = Some(fake.folder.join("go"));
        GoBuilder::new(fake.folder.clone(), FILE, fake.folder.join("cache"), go)
            .unwrap()
            .ensure()
            .unwrap();
    };
    std::thread::scope(|scope| {
        scope.spawn(build);
        scope.spawn(build);
    });
    let count = std::fs::read_to_string(fake.folder.join("built"))
        .unwrap()
        .lines()
        .count();
    assert_eq!(count, SOURCES.len());
}

#[test]
fn program_is_rebuilt_when_source_changes() {
    let fake = Fake::new("own");
    std::fs::create_dir_all(fake.folder.join("removal-order")).unwrap();
    std::fs::write(fake.folder.join("go.sum"), "").unwrap();
    let builder = fake.builder("echo \"$9\" > \"$6\"; echo built >> built");
    let build = |source: &str| {
        std::fs::write(fake.folder.join("removal-order/main.go"), source).unwrap();
        builder.ensure_program(&REMOVAL_ORDER).unwrap()
    };
    let (first, again, second) = (build("one"), build("one"), build("two"));
    assert_eq!(first, again);
    assert_ne!(first, second);
    assert!(
        first
            .file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .starts_with("removal-order-v1.37.2-"),
        "{first:?}"
    );
    assert_eq!(
        std::fs::read_to_string(&second).unwrap(),
        "./removal-order\n"
    );
    assert_eq!(
        std::fs::read_to_string(fake.folder.join("built"))
            .unwrap()
            .lines()
            .count(),
        2
    );
}

#[test]
fn missing_go_gives_one_line_install_hint() {
    let fake = Fake::new("no-go");
    let builder =
        GoBuilder::new(fake.folder.clone(), FILE, fake.folder.join("cache"), None).unwrap();
    let error = format!("{:#}", builder.ensure().unwrap_err());
    assert!(
        error.starts_with("Go is missing: install Go 1.26") && !error.contains('\n'),
        "{error}"
    );
}

#[test]
fn reads_the_version_a_go_mod_requires() {
    for (module, expected) in [
        ("k8s.io/kubernetes", Some("v1.37.2")),
        ("go.etcd.io/etcd/server/v3", Some("v3.7.3")),
        ("k8s.io/kube", None),
    ] {
        assert_eq!(
            version_of(GO_MOD, module).ok().as_deref(),
            expected,
            "{module}"
        );
    }
}

#[test]
fn every_program_has_a_pinned_version() {
    let control_plane_programs = SOURCES.iter().map(|source| ("control-plane", FILE, source));
    let dedicated_programs = [
        &REMOVAL_ORDER,
        &KARPENTER_KWOK,
        &DESCHEDULER_PROGRAM,
        &PROMQL,
    ]
    .into_iter()
    .chain(&ALL_SCHEMAS);
    let dedicated_sources =
        dedicated_programs.map(|program| (program.folder, program.go_mod, &program.source));
    for (module, go_mod, source) in control_plane_programs.chain(dedicated_sources) {
        let go_mod = std::fs::read_to_string(module_dir(module).join(go_mod)).unwrap();
        assert!(
            version_of(&go_mod, source.module).unwrap().starts_with('v'),
            "{}",
            source.program
        );
    }
}

#[test]
fn schemas_cover_every_version_up_to_control_plane() {
    let version = |program: &GoProgram| program.version().unwrap();
    let control_plane = std::fs::read_to_string(module_dir("control-plane").join(FILE)).unwrap();
    let kubernetes = version_of(&control_plane, KUBERNETES).unwrap();
    let newest = version(&ALL_SCHEMAS[ALL_SCHEMAS.len() - 1]);
    assert_eq!(newest.strip_prefix("v0."), kubernetes.strip_prefix("v1."));
    let minor = |program: &GoProgram| {
        version(program)
            .split('.')
            .nth(1)
            .unwrap()
            .parse::<u32>()
            .unwrap()
    };
    let minors: Vec<u32> = ALL_SCHEMAS.iter().map(minor).collect();
    assert_eq!(minors, (33..=37).collect::<Vec<u32>>());
}

#[test]
fn linker_flags_set_version() {
    let flags = linker_flags(GO_MOD).unwrap();
    assert!(flags.contains("gitVersion=v1.37.2 "), "{flags}");
    assert!(
        flags.ends_with("gitMajor=1 -X k8s.io/component-base/version.gitMinor=37"),
        "{flags}"
    );
    assert!(linker_flags("require k8s.io/kubernetes main").is_err());
    assert_eq!(
        linker_flags("require k8s.io/api v0.33.13").unwrap(),
        "-s -w"
    );
    let flags = linker_flags("require sigs.k8s.io/karpenter v1.15.0").unwrap();
    assert_eq!(
        flags,
        "-s -w -X sigs.k8s.io/karpenter/pkg/operator.Version=1.15.0"
    );
    let flags = linker_flags("require sigs.k8s.io/descheduler v0.36.0").unwrap();
    assert_eq!(
        flags,
        "-s -w -X sigs.k8s.io/descheduler/pkg/version.version=v0.36.0"
    );
}

#[test]
fn build_uses_toolchain_from_go_mod() {
    let fake = Fake::new("toolchain");
    let built_with = |go_mod: &str| {
        std::fs::write(fake.folder.join("go.mod"), go_mod).unwrap();
        let _ = std::fs::remove_dir_all(fake.folder.join("cache"));
        let programs = fake
            .builder("echo \"$GOTOOLCHAIN\" > \"$6\"")
            .ensure()
            .unwrap();
        std::fs::read_to_string(programs.etcd).unwrap()
    };
    assert_eq!(
        built_with(&format!("{GO_MOD}toolchain go9.8.7\n")),
        "go9.8.7\n"
    );
    assert_ne!(built_with(GO_MOD), "go9.8.7\n");
}
