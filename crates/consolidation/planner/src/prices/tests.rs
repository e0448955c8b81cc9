use belay_kube_rules::labels::{CAPACITY_TYPE, INSTANCE_TYPE, REGION, ZONE};
use belay_objects::{InstanceType, Offering, Requirement};
use belay_plan::PlanOptions;
use belay_scheduler::testing::{Scene, now};
use serde_json::{Value, json};

use super::*;
use crate::plan;

const PRICE_LABEL: &str = "eks-node-viewer/instance-price";

/// Creates an m5.xlarge as EKS reports it, with one pod. A `null` in `labels` removes the label.
fn scene(labels: &Value) -> Scene {
    let node = json!({
        "metadata": {"labels": {INSTANCE_TYPE: "m5.xlarge", ZONE: "us-east-1a", PRICE_LABEL: null}},
        "status": {"capacity": {"memory": "15155Mi", "pods": "58"},
            "allocatable": {"cpu": "3920m", "memory": "14163Mi", "pods": "58"}},
    });
    let mut scene = Scene::default()
        .pool("a", &json!({}))
        .node("n1", "a", &node);
    scene = scene.change("n1", &json!({"metadata": {"labels": labels}}));
    scene.objects[1]["metadata"]["labels"]
        .as_object_mut()
        .unwrap()
        .retain(|_, value| !value.is_null());
    scene.pod("web-1", "n1", "500m", &json!({}))
}

fn requiring(scene: Scene, key: &str, values: &[&str]) -> Scene {
    let requirements = json!([{"key": key, "operator": "In", "values": values}]);
    scene.change(
        "a",
        &json!({"spec": {"template": {"spec": {"requirements": requirements}}}}),
    )
}

/// Adds the rows of a price table: the type, the region or zone, the capacity type and the price.
fn with_table(mut scene: Scene, rows: &[(&str, &str, &str, f64)]) -> Scene {
    for (name, location, capacity_type, price) in rows {
        if scene.types.last().is_none_or(|last| last.name != *name) {
            let requirements = vec![Requirement::one_of(INSTANCE_TYPE, [*name])];
            scene.types.push(InstanceType {
                name: (*name).to_owned(),
                requirements,
                ..InstanceType::default()
            });
        }
        let labels = [(REGION, *location), (CAPACITY_TYPE, *capacity_type)];
        let labels = labels.into_iter().filter(|(_, value)| !value.is_empty());
        let requirements = labels
            .map(|(key, value)| Requirement::one_of(key, [value]))
            .collect();
        let offering = Offering {
            requirements,
            price: Some(*price),
            is_available: true,
        };
        scene.types.last_mut().unwrap().offerings.push(offering);
    }
    scene
}

fn estimated(scene: &Scene) -> Cluster {
    let mut builder = scene.builder();
    builder.estimate_missing_prices();
    builder.finish(now(), scene.options.clone())
}

fn price(cluster: &Cluster) -> Option<(String, PriceSource)> {
    let node = cluster.nodes.iter().next().unwrap();
    Some((format!("{:.4}", node.price?), node.price_source?))
}

/// Returns the cheapest type that can replace the node.
fn replacement(cluster: &Cluster) -> Option<String> {
    plan(cluster, &PlanOptions::default(), &mut || true)
        .command?
        .replacement?
        .instance_types
        .into_iter()
        .next()
}

fn messages(cluster: &Cluster, launched: &[&str]) -> String {
    warnings(cluster, launched)
        .into_iter()
        .map(|one| format!("{:?}: {}", one.reason, one.message))
        .collect::<Vec<_>>()
        .concat()
}

#[test]
fn every_node_gets_a_price_and_inexact_ones_a_warning() {
    let beta = json!({INSTANCE_TYPE: null, ZONE: null, "beta.kubernetes.io/instance-type": "m5.large",
        "failure-domain.beta.kubernetes.io/region": "us-east-1"});
    let table = [
        (json!({}), "0.1920", PriceSource::ListPrice, ""),
        (beta, "0.0960", PriceSource::ListPrice, ""),
        (
            json!({PRICE_LABEL: "0.3"}),
            "0.3000",
            PriceSource::NodeLabel,
            "",
        ),
        (
            json!({ZONE: "eu-west-1a"}),
            "0.1920",
            PriceSource::ListPrice,
            "region is eu-west-1.",
        ),
        (
            json!({ZONE: null}),
            "0.1920",
            PriceSource::ListPrice,
            "region is unknown.",
        ),
        (
            json!({CAPACITY_TYPE: "spot"}),
            "0.0768",
            PriceSource::ListPrice,
            "40% of on-demand (1 node)",
        ),
        (
            json!({INSTANCE_TYPE: "n2-standard-4"}),
            "0.1942",
            PriceSource::Estimate,
            "GPUs for 1 node.",
        ),
        (
            json!({INSTANCE_TYPE: null}),
            "0.1900",
            PriceSource::Estimate,
            "GPUs for 1 node.",
        ),
        (
            json!({INSTANCE_TYPE: null, "nvidia.com/gpu.count": "2"}),
            "2.0900",
            PriceSource::Estimate,
            "GPUs",
        ),
    ];
    for (labels, expected, source, warning) in table {
        let scene = scene(&labels);
        let cluster = estimated(&scene);
        assert_eq!(
            price(&cluster),
            Some((expected.to_owned(), source)),
            "{labels}"
        );
        assert_eq!(prices(&cluster).sources, [source]);
        let messages = messages(&cluster, &[]);
        assert!(
            messages.contains(warning) && messages.is_empty() == warning.is_empty(),
            "{labels}: {messages}"
        );
        assert_eq!(
            price(&scene.cluster()).is_some(),
            source == PriceSource::NodeLabel,
            "commands use known prices"
        );
    }
}

#[test]
fn list_prices_have_a_date() {
    let message = prices(&estimated(&scene(&json!({})))).message;
    let date = message
        .strip_prefix("AWS on-demand list prices of us-east-1, ")
        .unwrap();
    date.parse::<jiff::civil::Date>().unwrap();
}

#[test]
fn most_specific_row_prices_a_node() {
    let rows = [
        ("m5.xlarge", "", "", 1.0),
        ("m5.xlarge", "europe-west1", "", 2.0),
        ("m5.xlarge", "eu-west-1", "", 3.0),
        ("m5.xlarge", "eu-west-1b", "", 4.0),
        ("m5.xlarge", "eu-west-1", "spot", 5.0),
        ("m5.xlarge", "eastus", "", 6.0),
    ];
    let table = [
        (json!({ZONE: null}), "1.0000"),
        (json!({ZONE: "europe-west10-a"}), "1.0000"),
        (json!({ZONE: "europe-west1-b"}), "2.0000"),
        (json!({ZONE: "eu-west-1a"}), "3.0000"),
        (json!({ZONE: "eu-west-1b"}), "4.0000"),
        (json!({ZONE: "eu-west-1b", CAPACITY_TYPE: "spot"}), "5.0000"),
        (json!({ZONE: "0", REGION: "eastus"}), "6.0000"),
    ];
    for (labels, expected) in table {
        let cluster = with_table(scene(&labels), &rows).cluster();
        assert_eq!(
            price(&cluster),
            Some((expected.to_owned(), PriceSource::File)),
            "{labels}"
        );
    }
}

#[test]
fn file_without_a_price_for_any_node_is_reported() {
    let cluster = estimated(&with_table(
        scene(&json!({})),
        &[("m5.xlarge", "eu-west-1", "", 0.214)],
    ));
    assert_eq!(price(&cluster).unwrap().1, PriceSource::ListPrice);
    let messages = messages(&cluster, &[]);
    assert!(
        messages.contains("no price for any node, such as m5.xlarge (on-demand, us-east-1a)"),
        "{messages}"
    );
}

#[test]
fn each_type_without_a_usable_price_is_named() {
    let other_type =
        json!({"metadata": {"labels": {INSTANCE_TYPE: "c5.large", ZONE: "us-east-1a"}}});
    let scene = scene(&json!({})).node("n2", "a", &other_type);
    let cluster = estimated(&with_table(scene, &[("m5.large", "", "", 0.096)]));

    let messages = messages(&cluster, &[]);
    for expected in [
        "c5.large (on-demand, us-east-1a)",
        "m5.xlarge (on-demand, us-east-1a)",
        "prices that are 0, blank or not for Linux",
    ] {
        assert!(messages.contains(expected), "{expected}: {messages}");
    }
}

#[test]
fn table_without_sizes_gives_a_replacement() {
    for capacity_type in ["", "on-demand"] {
        let rows = [("m5.xlarge", 0.192), ("m5.large", 0.096), ("unknown", 0.01)];
        let mut rows = rows
            .map(|(name, price)| (name, "", capacity_type, price))
            .to_vec();
        rows.push(("t3.large", "eu-west-1", capacity_type, 0.02));
        let cluster = with_table(scene(&json!({})), &rows).cluster();
        assert_eq!(replacement(&cluster).as_deref(), Some("m5.large"));
        assert!(messages(&cluster, &["m5.large"]).starts_with("EstimatedAllocatable: "));
        assert_eq!(messages(&cluster, &["m5.xlarge"]), "");
    }
}

#[test]
fn azure_family_restricts_replacements() {
    let rows = [
        ("Standard_D4s_v5", "", "", 0.192),
        ("Standard_D2s_v5", "", "", 0.096),
        ("Standard_B2s_v2", "", "", 0.04),
    ];
    let scene = with_table(scene(&json!({INSTANCE_TYPE: "Standard_D4s_v5"})), &rows);
    assert_eq!(
        replacement(&scene.cluster()).as_deref(),
        Some("Standard_B2s_v2")
    );
    let scene = requiring(scene, "karpenter.azure.com/sku-family", &["D"]);
    assert_eq!(
        replacement(&scene.cluster()).as_deref(),
        Some("Standard_D2s_v5")
    );
}

#[test]
fn allocatable_follows_provider_defaults_and_existing_nodes() {
    let table = [
        // A real t3.medium has 3332Mi.
        ("t3.medium", json!({}), [1930, 3246, 17]),
        ("m5.large", json!({}), [1930, 6903, 29]),
        // As in Karpenter's instance type reference: a Graviton type has less usable memory.
        ("m6g.large", json!({}), [1930, 6844, 29]),
        ("m5.4xlarge", json!({}), [15890, 57691, 234]),
        (
            "m5.large",
            json!({"cpu": "3420m", "memory": "13162Mi"}),
            [1430, 5903, 29],
        ),
        // Prefix delegation, and custom networking.
        ("m5.large", json!({"pods": "110"}), [1930, 6012, 110]),
        ("m5.large", json!({"pods": "44"}), [1930, 6860, 19]),
    ];
    for (name, allocatable, expected) in table {
        let scene =
            scene(&json!({})).change("n1", &json!({"status": {"allocatable": allocatable}}));
        let cluster = with_table(scene, &[(name, "", "", 0.1)]).cluster();
        let amount = |resource: &str| {
            let index = cluster
                .resources
                .iter()
                .position(|one| cluster.text(*one) == resource)
                .unwrap();
            cluster.offers.types[0].allocatable[index]
        };
        let actual = [
            amount("cpu"),
            (amount("memory") / 1000) >> 20,
            amount("pods") / 1000,
        ];
        assert_eq!(actual, expected, "{name} {allocatable}");
    }
}

#[test]
fn listed_types_replace_nodes_only_with_estimates() {
    let general = |labels| {
        requiring(
            scene(&labels),
            "karpenter.k8s.aws/instance-family",
            &["m5", "m6a", "m6g"],
        )
    };
    let scene = general(json!({}));
    assert_eq!(replacement(&scene.cluster()), None);
    let cluster = estimated(&scene);
    assert_eq!(
        replacement(&cluster).as_deref(),
        Some("m6a.large"),
        "no node or NodePool has arm64"
    );
    assert!(cluster.offers.types.len() < 300);
    assert_eq!(
        replacement(&estimated(&general(
            json!({INSTANCE_TYPE: "n2-standard-4"})
        ))),
        None
    );
}

#[test]
fn list_prices_do_not_invent_savings() {
    // These types have the same size and the same list price.
    let same_price =
        |labels| requiring(scene(&labels), INSTANCE_TYPE, &["m5.xlarge", "m6i.xlarge"]);
    for labels in [
        json!({}),
        json!({ZONE: "eu-west-1a", PRICE_LABEL: "0.214"}),
        json!({CAPACITY_TYPE: "spot"}),
    ] {
        let mut scene = same_price(labels.clone());
        scene.options.spot_to_spot = true;
        assert_eq!(replacement(&estimated(&scene)), None, "{labels}");
    }
}

#[test]
fn implausible_price_of_any_type_gets_a_warning() {
    let table = [
        ("m5.xlarge", 0.192, None),
        ("m5.xlarge", 0.019, None),
        ("t4g.nano", 0.0004, None),
        ("g6e.xlarge", 3.2, None),
        ("m5.xlarge", 140.16, Some("implausibly high")),
        ("m5.xlarge", 4.608, Some("implausibly high")),
        ("m5.xlarge", 0.0032, Some("implausibly low")),
        ("m5.xlarge", 0.008, Some("implausibly low")),
        ("m6i.8xlarge", 1180.0, Some("implausibly high")),
        ("m6i.8xlarge", 0.0016, Some("implausibly low")),
    ];
    for (name, price, expected) in table {
        for scene in [scene(&json!({})), scene(&json!({})).without(&["NodePool"])] {
            let text = messages(
                &estimated(&with_table(scene, &[(name, "", "", price)])),
                &[],
            );
            assert_eq!(
                text.contains(expected.unwrap_or("implausibly")),
                expected.is_some(),
                "{name} {price}: {text}"
            );
        }
    }
}
