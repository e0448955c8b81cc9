//! Runs the fuzz targets on their seeds without a fuzzer, so that they keep compiling and passing.

#[path = "../src/lib.rs"]
pub mod fuzz;

use std::collections::BTreeSet;
use std::path::Path;

use belay_input::RelatedKind;
use fuzz::{TARGETS, seeds};

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn target_fn(target: &str) -> Option<fn(&[u8])> {
    match target {
        "review" => Some(fuzz::review),
        "answer" => Some(fuzz::answer),
        "config" => Some(fuzz::config),
        "expression" => Some(fuzz::expression),
        "snapshot" => Some(fuzz::snapshot),
        "manifests" => Some(fuzz::manifests),
        "archives" => Some(fuzz::archives),
        "prices" => Some(fuzz::prices),
        "connection" => Some(fuzz::connection),
        "simulation" => Some(fuzz::simulation),
        _ => None,
    }
}

#[test]
fn targets_pass_on_seeds_and_corrupted_seeds() {
    for target in TARGETS {
        let (seeds, run) = (
            seeds(repository(), target).unwrap(),
            target_fn(target).expect(target),
        );
        assert!(seeds.len() > 2, "{target} has {} seeds", seeds.len());
        for (_, seed) in &seeds {
            run(seed);
            for eighth in 0..8 {
                run(&seed[..seed.len() * eighth / 8]);
                let mut bent = seed.clone();
                for byte in [seed[seed.len() * eighth / 8] ^ 0x15, 0xff] {
                    bent[seed.len() * eighth / 8] = byte;
                    run(&bent);
                }
            }
        }
    }
}

#[test]
fn config_and_expression_seeds_are_valid() {
    for (name, seed) in seeds(repository(), "config").unwrap() {
        let text = String::from_utf8(seed).unwrap();
        let config = belay_config::Config::parse(name.as_ref(), &text).unwrap();
        assert_eq!(config.busy_hints.enabled, name != "default.yaml", "{name}");
    }
    for (name, seed) in seeds(repository(), "expression").unwrap() {
        let text = String::from_utf8(seed).unwrap();
        let known = ["pod", "owner", "linked", "related", "now", "maxBusy"];
        let compiled = belay_busy_rules::expression::Expression::compile(&text, &known);
        assert!(compiled.is_ok(), "{name}: {text}: {compiled:?}");
    }
}

#[test]
fn review_seeds_cover_every_outcome() {
    let mut kinds = BTreeSet::new();
    for (_, seed) in seeds(repository(), "answer").unwrap() {
        kinds.extend(fuzz::kinds_of_answers(&seed));
    }
    let expected = [
        "/mutate/bindings patched",
        "/mutate/busy patched",
        "/validate/eviction denied",
    ];
    for kind in expected {
        assert!(kinds.contains(kind), "{kind} is not among {kinds:?}");
    }
}

#[test]
fn target_list_matches_fuzz_manifest() {
    let manifest = std::fs::read_to_string(repository().join("fuzz/Cargo.toml")).unwrap();
    let found: BTreeSet<&str> = manifest
        .split("[[bin]]")
        .skip(1)
        .map(|bin| {
            bin.split_once("name = \"")
                .unwrap()
                .1
                .split_once('"')
                .unwrap()
                .0
        })
        .collect();
    assert_eq!(found, BTreeSet::from(TARGETS));
    for target in TARGETS {
        let program =
            std::fs::read_to_string(repository().join(format!("fuzz/fuzz_targets/{target}.rs")))
                .unwrap();
        assert!(
            program.contains(&format!("belay_fuzz::{target}(data)")),
            "{program}"
        );
    }
}

#[test]
fn seeds_reach_every_parser() {
    let outcomes = |target: &str, check: fn(&[u8]) -> Option<&'static str>| -> BTreeSet<&str> {
        seeds(repository(), target)
            .unwrap()
            .iter()
            .filter_map(|(_, seed)| check(seed))
            .collect()
    };
    assert_eq!(
        outcomes("prices", fuzz::prices::check),
        ["metrics", "table"].into()
    );
    let connection = ["direct", "exec", "kubeconfig", "proxy"];
    assert_eq!(
        outcomes("connection", fuzz::connection::check),
        connection.into()
    );
    assert_eq!(
        outcomes("simulation", fuzz::simulation::check),
        fuzz::simulation::PARSERS.map(|(name, _)| name).into()
    );
}

#[test]
fn archive_seeds_cover_every_format_and_related_kind() {
    let seeds = seeds(repository(), "archives").unwrap();
    let reached: BTreeSet<&str> = seeds
        .iter()
        .filter_map(|(_, seed)| fuzz::archives::check(seed))
        .flatten()
        .collect();
    for expected in fuzz::archives::LOSSLESS
        .into_iter()
        .chain(RelatedKind::ALL.map(RelatedKind::name))
    {
        assert!(
            reached.contains(expected),
            "{expected} is not among {reached:?}"
        );
    }
}
