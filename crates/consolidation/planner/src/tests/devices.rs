//! Plans for pods with ResourceClaims.

use belay_messages::Reason;
use belay_plan::{Plan, PlanOptions};
use belay_scheduler::scheduler::Search;
use belay_scheduler::testing::Scene;
use belay_scheduler::testing::devices::{gpus, own, request, selecting, shared, spec};
use serde_json::json;

use crate::testing::PlanScene as _;

/// Node `a` has a pod that uses its only GPU. Node `b` cannot be removed and has `gpus_on_b` GPUs.
fn scene(gpus_on_b: usize) -> Scene {
    let do_not_disrupt =
        json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
    let scene = Scene::with_classes()
        .pool("gpu", &json!({}))
        .node("a", "gpu", &json!({}))
        .gpus("a", 1);
    scene
        .node("b", "gpu", &do_not_disrupt)
        .gpus("b", gpus_on_b)
        .pod("train-1", "a", "1", &json!({}))
        .holding("train-1", "a", "gpu-0")
}

fn moves(plan: &Plan) -> Vec<&str> {
    plan.command
        .iter()
        .chain(&plan.further)
        .flat_map(|command| &command.moves)
        .map(|one| &*one.to)
        .collect()
}

fn planned(scene: &Scene) -> Plan {
    scene.plan(&PlanOptions::default())
}

#[test]
fn pod_with_claim_moves_to_node_with_free_device() {
    assert_eq!(moves(&planned(&scene(1))), ["b"]);
    assert_eq!(moves(&planned(&scene(2).taken("b", 1))), ["b"]);
    let agent = |scene: Scene| scene.daemon_set("agent", "0", &own("one"));
    assert_eq!(moves(&planned(&agent(scene(2)))), ["b"]);
    for scene in [scene(1).taken("b", 1), agent(scene(1))] {
        assert_eq!(moves(&planned(&scene)), [""; 0]);
    }
}

#[test]
fn prefix_search_does_not_move_pod_with_claim() {
    let plan = scene(1).plan(&PlanOptions {
        search: Search::Prefixes,
        ..PlanOptions::default()
    });
    assert_eq!(
        (moves(&plan), plan.lanes[0].obstacles[0].reason),
        (vec![], Reason::Devices)
    );
}

#[test]
fn deleted_template_blocks_move_but_unread_template_does_not() {
    let unread = scene(1).without(&["ResourceClaimTemplate"]);
    assert_eq!(moves(&planned(&unread)), ["b"]);
    let gone = planned(&unread.claim_template("other", &[request("gpu", 1)]));
    assert_eq!(gone.lanes[0].obstacles[0].reason, Reason::ClaimNotFound);
}

#[test]
fn a_replacement_has_the_devices_for_its_daemon_sets_and_the_pod() {
    let offers = |scene: Scene| {
        let small = scene
            .offer("m4", 4, 0.1, &["a"])
            .offer("plain", 2, 0.01, &["a"])
            .offer("g1", 2, 0.02, &["a"])
            .with_type_slice(gpus("", 1));
        small
            .offer("g2", 2, 0.03, &["a"])
            .with_type_slice(gpus("", 2))
    };
    let types = |scene: Scene| {
        planned(&offers(scene))
            .command
            .unwrap()
            .replacement
            .unwrap()
            .instance_types
    };
    assert_eq!(types(scene(0)), ["g1", "g2"]);
    assert_eq!(
        types(scene(0).daemon_set("agent", "0", &own("one"))),
        ["g2"]
    );
}

#[test]
fn later_commands_use_only_remaining_devices() {
    let plan_two_pools = |gpus_on_b| {
        let scene = scene(gpus_on_b)
            .pool("other", &json!({}))
            .node("c", "other", &json!({}))
            .gpus("c", 1);
        let one_at_a_time = spec(json!({"disruption": {"budgets": [{"nodes": "1"}]}}));
        let scene = scene
            .pod("train-2", "c", "1", &json!({}))
            .holding("train-2", "c", "gpu-0")
            .change("other", &one_at_a_time);
        scene.plan(&PlanOptions {
            coverage: belay_plan::Coverage::NodePool,
            ..PlanOptions::default()
        })
    };
    assert_eq!(moves(&plan_two_pools(2)), ["b", "b"]);
    assert_eq!(moves(&plan_two_pools(1)), ["b"]);
}

#[test]
fn non_local_device_moves_with_its_pod() {
    let scene = scene(0)
        .without(&["ResourceClaim", "ResourceClaimTemplate"])
        .claim_template("one", &[request("nic", 1)]);
    assert_eq!(
        moves(&planned(
            &scene.fabric(1).holding("train-1", "fabric", "nic-0")
        )),
        ["b"]
    );
}

#[test]
fn named_claim_moves_only_if_it_has_one_consumer() {
    let scene = |pods| {
        let scene = scene(1)
            .without(&["Pod", "ResourceClaim"])
            .allocated("team", "a", "gpu-0", pods);
        planned(&(0..pods).fold(scene, |scene, pod| {
            scene.pod(&format!("train-{pod}"), "a", "1", &spec(shared("team")))
        }))
    };
    assert_eq!(moves(&scene(1)), ["b"]);
    assert_eq!(scene(2).lanes[0].obstacles[0].reason, Reason::Devices);
}

#[test]
fn unknown_device_availability_blocks_removal() {
    let gpu_in_use = scene(1)
        .pod("other-1", "b", "1", &json!({}))
        .holding("other-1", "b", "gpu-0");
    assert_eq!(
        moves(&planned(&gpu_in_use.without(&["ResourceClaim"]))),
        [""; 0]
    );
    let small = scene(0)
        .fabric(1)
        .offer("m4", 4, 0.1, &["a"])
        .offer("g1", 2, 0.02, &["a"])
        .with_type_slice(gpus("", 1));
    assert_eq!(moves(&planned(&small)), ["gpu (new 1)"]);
    let mixed = small.claim_template("mixed", &[request("gpu", 1), request("nic", 1)]);
    assert_eq!(
        moves(&planned(&mixed.daemon_set("agent", "0", &own("mixed")))),
        [""; 0]
    );
}

#[test]
fn selector_error_on_non_destination_node_blocks_move() {
    let scene = scene(1).claim_template(
        "one",
        &[selecting(
            "device.attributes['gpu.example.com'].model == 'a100'",
        )],
    );
    let options = PlanOptions {
        destinations: belay_scheduler::scheduler::Destinations::NodePool,
        ..PlanOptions::default()
    };
    let other = scene.group_node("c", "other", &json!({})).gpus("c", 1);
    assert_eq!(moves(&other.plan(&options)), ["b"]);
    assert_eq!(
        moves(
            &other
                .change("c-gpus", &spec(json!({"devices": [{"name": "gpu-0"}]})))
                .plan(&options)
        ),
        [""; 0]
    );
}

#[test]
fn prefix_search_moves_device_plugin_pod_despite_device_class() {
    let plugin = json!({"status": {"allocatable": {"example.com/gpu": "1"}}});
    let gpu_request = spec(
        json!({"containers": [{"name": "main", "resources": {"requests": {"example.com/gpu": "1"}}}]}),
    );
    let scene = scene(0)
        .without(&["Pod"])
        .change("a", &plugin)
        .change("b", &plugin)
        .pod("train-1", "a", "0", &gpu_request);
    let class = json!({"kind": "DeviceClass", "metadata": {"name": "plugin"}, "spec": {"extendedResourceName": "example.com/gpu"}});
    assert_eq!(
        moves(&scene.with(class).plan(&PlanOptions {
            search: Search::Prefixes,
            ..PlanOptions::default()
        })),
        ["b"]
    );
}
