//! Runs a test pod, and collects the parts that pass.

use jiff::{SignedDuration, Timestamp};

use crate::machine::context::Context;
use crate::machine::pause::Flow;
use crate::machine::pre_pulls::own_pod::{self, KUBELET_REJECTION, OwnPod, PodState};
use crate::node::Node;
use crate::node_test::{self, TestPart, TestParts};
use crate::pod::Pod;
use crate::pre_pull::manifest::Settings;

/// How long the checks of a healthy node can need once the kubelet has tried to start their containers.
const CHECK_TIME: SignedDuration = SignedDuration::from_secs(10);

pub(super) enum TrialState {
    Running,
    Passed,
    /// The pod was rejected by admission, or has had enough time.
    Failing,
    /// The pod has ended, or was deleted.
    Interrupted,
}

#[derive(Default)]
pub(super) struct Trial {
    pod: Option<OwnPod>,
    /// When the pod's status first showed an attempt to start its containers.
    tried_at: Option<Timestamp>,
    pub(super) passed: TestParts,
    /// What the API server or the kubelet has reported about the latest pod.
    pub(super) failure: Option<String>,
    /// The API server has rejected the latest pod.
    pub(super) is_denied: bool,
}

impl Trial {
    /// Creates a pod if there is none, and follows its status.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        node: &str,
        wanted: &TestParts,
    ) -> Flow<TrialState> {
        cx.await_watches()?;
        let own = self.pod.get_or_insert_with(|| new_pod(cx, node, wanted));
        let state = own.advance(cx)?;
        let is_new = own.is_new(cx);
        self.is_denied = matches!(state, PodState::Rejected(_));

        let state = match state {
            PodState::Active(pod) => {
                self.read_status(cx, &pod);
                let is_checking = self
                    .tried_at
                    .map_or(is_new, |at| cx.elapsed(at) < CHECK_TIME);
                if is_checking {
                    TrialState::Running
                } else {
                    TrialState::Failing
                }
            }
            PodState::Rejected(cause) => {
                self.failure = Some(cause);
                TrialState::Failing
            }
            PodState::RejectedByKubelet(pod) => {
                self.read_status(cx, &pod);
                self.failure.get_or_insert(KUBELET_REJECTION.to_owned());
                TrialState::Interrupted
            }
            PodState::Lost => {
                self.failure
                    .get_or_insert("the test pod has ended".to_owned());
                TrialState::Interrupted
            }
        };

        if wanted.is_subset(&self.passed) {
            return Ok(TrialState::Passed);
        }
        Ok(state)
    }

    fn read_status(&mut self, cx: &mut Context<'_>, pod: &Pod) {
        let Some(status) = &pod.test else {
            return;
        };
        self.passed.extend(&status.passed);
        self.failure.clone_from(&status.failure);
        if !status.passed.is_empty() {
            self.tried_at.get_or_insert(cx.now);
        } else if let Ok(events) = cx.start_events(pod) {
            // A pull that hangs leaves the status unchanged.
            if events.has_sandbox {
                self.passed.insert(TestPart::Sandbox);
            }
            self.failure = self.failure.take().or(events.failure().map(str::to_owned));
        }
    }

    /// Returns why the other parts have not passed.
    pub(super) fn cause(&self) -> String {
        match &self.failure {
            Some(failure) => failure.clone(),
            None if self.passed.contains(&TestPart::Container) => {
                "the test pod cannot reach the Service kubernetes, receive its response, or resolve its name"
                    .to_owned()
            }
            None => "the test pod does not start".to_owned(),
        }
    }

    pub(super) fn has_pod(&self) -> bool {
        self.pod.as_ref().is_some_and(OwnPod::is_created)
    }

    pub(super) fn delete_pod(&mut self, cx: &mut Context<'_>) {
        self.tried_at = None;
        if let Some(pod) = self.pod.take() {
            pod.delete(cx);
        }
    }
}

fn new_pod(cx: &mut Context<'_>, node: &str, parts: &TestParts) -> OwnPod {
    let name = own_pod::new_name(cx, &cx.options.test_namespace);
    let settings = Settings {
        name: &name,
        run: cx.run_id(),
        node,
    };
    let labels = cx.observed.nodes.get(node).map(Node::labels);
    let labels = labels.cloned().unwrap_or_default();
    let manifest = node_test::manifest(&settings, &cx.options.test_image, &labels, parts);
    OwnPod::for_test(name, manifest, cx.now)
}
