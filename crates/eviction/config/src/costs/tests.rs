use std::path::Path;

use super::super::Config;
use super::*;

fn parse(keys: &str) -> Result<DeletionCost, String> {
    let text = format!(
        "certs: {{secretName: belay-ca, dnsNames: [belay-webhook.belay-system.svc]}}
webhookConfigurations: {{validating: belay, mutating: belay}}
{keys}"
    );
    let parsed = Config::parse(Path::new("config.yaml"), &text);
    parsed
        .map(|config| config.deletion_cost)
        .map_err(|error| error.to_string())
}

#[test]
fn only_values_within_bounds_are_accepted() {
    let table: [(&str, &[&str], &[&str]); 4] = [
        ("maxNodes", &["1", "500"], &["0", "501", "-1", "many"]),
        (
            "settlePeriod",
            &["1s", "60m"],
            &["0s", "1h1s", "-5m", "300", "soon"],
        ),
        ("standDownPeriod", &["1s", "24h"], &["0s", "24h1s", "600"]),
        ("writesPerSecond", &["1", "100"], &["0", "101", "-1"]),
    ];
    for (key, good, bad) in table {
        for value in good {
            parse(&format!("deletionCost: {{{key}: {value}}}"))
                .unwrap_or_else(|error| panic!("{key}: {value}: {error}"));
        }
        for value in bad {
            for enabled in [true, false] {
                let error = parse(&format!(
                    "deletionCost: {{enabled: {enabled}, {key}: {value}}}"
                ));
                let error = error.expect_err(&format!("{key}: {value}"));
                assert!(
                    error.contains(key) || error.contains("duration"),
                    "{key}: {value}: {error}"
                );
            }
        }
    }
    let unknown = parse("deletionCost: {maxNode: 7}").unwrap_err();
    assert!(
        unknown.contains("maxNode") && unknown.contains("maxNodes"),
        "{unknown}"
    );
}
