//! A finished node must be able to run new pods.

use anyhow::ensure;
use belay_e2e::world::Namespace;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::operator::Operator;
use super::scene::{add_node, is_cordoned, renew_leases, test};
use super::script::{Mode, Script};

const NO_TEST_POD: &str = "gets no test pod";

async fn set_network_unavailable(ns: &Namespace, node: &str, status: &str) -> anyhow::Result<()> {
    let condition = json!({"type": "NetworkUnavailable", "status": status});
    let patch = Patch::Strategic(json!({"status": {"conditions": [condition]}}));
    Api::<Node>::all(ns.client())
        .patch_status(node, &PatchParams::default(), &patch)
        .await?;
    Ok(())
}

#[test]
fn node_without_a_network_pauses_the_run() {
    test("no-network", async |ns: &Namespace| {
        let nodes = ns.nodes(2).await?;
        let _leases = renew_leases(ns, &nodes);
        let operator = Operator::create(ns).await?;
        let script = Script::create(ns)?;
        script.set(Mode::Blocked)?;

        let args = [&*nodes[0], &nodes[1], "--exec", &script.command];
        let run = operator.drain(&args).await?;
        script.wait_for_calls(&run, 1).await?;
        set_network_unavailable(ns, &nodes[0], "True").await?;
        script.clear(Mode::Blocked)?;
        run.event("Waiting", "NetworkUnavailable").await?;
        ensure!(!is_cordoned(ns, &nodes[1]).await?, "{run}");

        set_network_unavailable(ns, &nodes[0], "False").await?;
        run.exits_with(0).await?;
        ensure!(script.calls() == nodes, "{run}");

        // The required ClusterRole cannot create pods.
        let mut warnings = run.events("Warning");
        warnings.retain(|warning| warning.to_string().contains(NO_TEST_POD));
        ensure!(warnings.len() == 1, "{run}");
        Ok(())
    });
}

#[test]
fn finished_node_gets_a_test_pod() {
    test("test-pod", async |ns: &Namespace| {
        let node = add_node(ns).await?;
        let _leases = renew_leases(ns, std::slice::from_ref(&node));
        let operator = Operator::with_pre_pulls(ns).await?;

        let run = operator.drain(&[&node, "--exec", "true"]).await?;
        run.exits_with(0).await?;

        ensure!(!run.to_string().contains(NO_TEST_POD), "{run}");
        let mut writes = operator.writes()?;
        writes.retain(|write| write.resource == "pods" && !write.dry_run);
        let verbs: Vec<&str> = writes.iter().map(|write| write.verb.as_str()).collect();
        ensure!(verbs == ["create", "delete"], "{writes:#?}");
        Ok(())
    });
}
