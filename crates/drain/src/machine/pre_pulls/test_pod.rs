//! Checks with a short-lived pod that a node can create a sandbox after its maintenance.

use super::own_pod::{self, KUBELET_REJECTION, MAX_PODS, OwnPod, PodState};
use crate::machine::context::Context;
use crate::machine::pause::{Flow, Pause};
use crate::pre_pull::manifest::{self, Settings};
use crate::pre_pull::status::Pull;

#[derive(Default)]
pub(in crate::machine) struct NodeTest {
    pod: Option<OwnPod>,
    lost_pods: u32,
    is_over: bool,
}

impl NodeTest {
    /// Waits until a test pod has a sandbox on the node. If the node cannot get one, only warns.
    pub(in crate::machine) fn await_sandbox(&mut self, cx: &mut Context<'_>, node: &str) -> Flow {
        if cx.options.query.skips_pre_pulls {
            self.omit(cx, node, "--skip-pre-pull omits it");
        }

        while !self.is_over {
            let pod = self.pod.get_or_insert_with(|| new_pod(cx, node));
            match pod.advance(cx)? {
                // The kubelet reports any other state only after it has created the sandbox.
                PodState::Active(pod) if pod.pull.as_deref() == Some(&Pull::Unfinished) => {
                    let message = format!("test pod {} has no sandbox yet", pod.name());
                    return Err(Pause::waiting(message));
                }
                PodState::Active(_) => self.is_over = true,
                PodState::Rejected(cause) => self.omit(cx, node, &cause),
                PodState::RejectedByKubelet => self.omit(cx, node, KUBELET_REJECTION),
                // That pod has had enough time for its sandbox, so its end is no reason to omit the test.
                PodState::Lost if !pod.is_new(cx) => {}
                PodState::Lost => {
                    self.lost_pods += 1;
                    if self.lost_pods == MAX_PODS {
                        self.omit(cx, node, "another client keeps deleting it");
                    }
                }
            }
            self.delete_pod(cx);
        }
        Ok(())
    }

    pub(in crate::machine) fn delete_pod(&mut self, cx: &mut Context<'_>) {
        if let Some(pod) = self.pod.take() {
            pod.delete(cx);
        }
    }

    fn omit(&mut self, cx: &mut Context<'_>, node: &str, cause: &str) {
        self.is_over = true;
        if cx.own_pods.note_omitted_test() {
            let message = format!(
                "the node gets no test pod: {cause}. Only the workloads' pods can show whether a finished node starts new pods"
            );
            cx.warn(node, message);
        }
    }
}

fn new_pod(cx: &mut Context<'_>, node: &str) -> OwnPod {
    let name = own_pod::new_name(cx, &cx.options.namespace);
    let manifest = manifest::test_pod(&Settings {
        name: &name,
        run: cx.run_id(),
        node,
    });
    OwnPod::new(name, manifest, cx.now)
}
