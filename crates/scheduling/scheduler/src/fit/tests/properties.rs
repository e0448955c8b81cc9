//! Properties that hold for any cluster.

use std::collections::{HashMap, HashSet};

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::testing::devices::{own, request};
use crate::testing::runner;

/// The total and allocated GPUs of each node, the GPUs of a DaemonSet, and the cores and GPUs of each pod.
type Case = (Vec<(usize, usize)>, usize, Vec<(usize, usize)>);

fn cases() -> impl Strategy<Value = Case> {
    (
        vec((1_usize..5, 0_usize..5), 1..5),
        0_usize..2,
        vec((0_usize..4, 0_usize..4), 1..14),
    )
}

fn scene((nodes, daemon_gpus, pods): &Case) -> Scene {
    let claims = |count: usize| {
        if count == 0 {
            json!({})
        } else {
            own(&format!("gpus-{count}"))
        }
    };
    let mut scene = Scene::with_classes().daemon_set("agent", "1", &claims(*daemon_gpus));
    for count in 1..4 {
        scene = scene.claim_template(&format!("gpus-{count}"), &[request("gpu", count)]);
    }
    for (number, (count, taken)) in nodes.iter().enumerate() {
        scene = scene
            .gpu_node(&format!("n{number}"), *count)
            .taken(&format!("n{number}"), *taken.min(count));
    }
    (0..).zip(pods).fold(scene, |scene, (number, (cpu, gpus))| {
        scene.pending(
            &format!("p{number:02}"),
            1,
            &cpu.to_string(),
            &spec(claims(*gpus)),
        )
    })
}

proptest! {
    #![proptest_config(runner(64))]

    #[test]
    fn nothing_is_overallocated_and_feasible_pods_fit(case in cases()) {
        let ((nodes, daemon_gpus, pods), report) = (&case, scene(&case).fit());
        let taken = nodes.iter().enumerate().flat_map(|(node, (_, taken))| (0..*taken).map(move |gpu| format!("n{node}/gpu-{gpu}")));
        let mut allocated: HashSet<String> = taken.collect();
        let mut used: HashMap<&str, (usize, usize)> = HashMap::new();
        for (pod_fit, (cpu, gpus)) in report.pods.iter().zip(pods) {
            prop_assert!(pod_fit.fits || gpus + daemon_gpus > nodes[0].0, "{pod_fit:?}");
            let Some(node) = pod_fit.on.as_deref() else { continue };
            prop_assert_eq!(pod_fit.devices.len(), *gpus);
            for device in &pod_fit.devices {
                let is_new = allocated.insert(format!("{}/{}", device.pool, device.device));
                prop_assert!(device.pool == node && is_new, "{pod_fit:?}");
            }
            let (cores, devices) = used.entry(node).or_default();
            (*cores, *devices) = (*cores + cpu, *devices + gpus);
            prop_assert!(!node.contains("new") || (*cores <= 3 && *devices + daemon_gpus <= nodes[0].0), "{pod_fit:?}");
            prop_assert!(*cores <= 4, "{pod_fit:?}");
        }
    }

    #[test]
    fn input_order_does_not_change_result(case in cases(), seed: u64) {
        let output = |scene: &Scene| json!([scene.fit(), scene.templates()]).to_string();
        prop_assert_eq!(output(&scene(&case)), output(&scene(&case).shuffled(seed)));
    }
}
