//! The containers of a test pod.

use serde_json::{Value, json};

use super::kubelet::Kubelet;
use super::pulls::{Images, PrePullPod};
use super::timestamp;
use crate::tests::defect::{PodStage, Symptom};
use crate::tests::scenario::{Pulls, Seconds, TEST_POD};

impl Images {
    /// Returns the status of a test pod that its kubelet has admitted.
    pub(super) fn test_status(
        &mut self,
        pod: &PrePullPod,
        kubelet: &Kubelet,
        now: Seconds,
    ) -> Value {
        let containers = pod.document["spec"]["containers"].as_array().unwrap();
        let mut statuses = Vec::new();
        for container in containers {
            let name = &container["name"];
            statuses.push(match self.waiting_reason(pod, container, kubelet, now) {
                Some(reason) => json!({"name": name, "state": {"waiting": {"reason": reason}}}),
                None => {
                    let probe_fails = [PodStage::Readiness, PodStage::Traffic]
                        .into_iter()
                        .any(|stage| kubelet.defect_at(stage, TEST_POD, now).is_some());
                    let is_ready = !probe_fails || container["readinessProbe"].is_null();
                    let state = json!({"running": {"startedAt": timestamp(pod.created_at)}});
                    json!({"name": name, "ready": is_ready, "state": state})
                }
            });
        }
        json!({"phase": "Pending", "containerStatuses": statuses})
    }

    fn waiting_reason(
        &mut self,
        pod: &PrePullPod,
        container: &Value,
        kubelet: &Kubelet,
        now: Seconds,
    ) -> Option<&'static str> {
        if !pod.has_sandbox || self.pulls.get(TEST_POD) == Some(&Pulls::NeverStart) {
            return Some("ContainerCreating");
        }

        let has_copy = self.copies.contains_key(&(pod.node.clone(), TEST_POD));
        if !has_copy || container["imagePullPolicy"] == "Always" {
            if let Some(defect) = kubelet.defect_at(PodStage::Pull, TEST_POD, now) {
                return Some(defect.waiting_reason());
            }
            if self.pulls.get(TEST_POD) == Some(&Pulls::NotFound) {
                return Some("ErrImagePull");
            }
            self.pull(&pod.node, TEST_POD, now);
        }

        let defect = kubelet.defect_at(PodStage::Start, TEST_POD, now)?;
        Some(match defect.symptom {
            Symptom::Known => "RunContainerError",
            Symptom::Unknown | Symptom::Silent => defect.waiting_reason(),
        })
    }
}
