//! The table of systems that run pods whose `restartPolicy` is `Never` or `OnFailure`.

use crate::labels::PRE_PULL;
use crate::operators::Operator;

/// What such a pod is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// It runs one task of a Job or a workflow engine, and then ends.
    Batch,
    /// It waits for tasks. `preset` is the chart's preset that shows whether it has one.
    Worker {
        preset: Option<&'static str>,
    },
    /// It does not end, like a virtual machine.
    Server,
    Unknown,
}

const fn worker(preset: &'static str) -> JobKind {
    JobKind::Worker {
        preset: Some(preset),
    }
}

const WORKER_WITHOUT_PRESET: JobKind = JobKind::Worker { preset: None };

/// A label's key, its value unless any will do, and the kind that it shows. The file of each system's preset in
/// `charts/belay/files/presets/` has the source, unless a comment does.
const LABELS: [(&str, Option<&str>, JobKind); 14] = [
    ("actions-ephemeral-runner", Some("True"), worker("arc")),
    // This pod runs a step of such a runner, and cannot continue without it.
    ("runner-pod", None, worker("arc")),
    ("agones.dev/role", Some("gameserver"), worker("agones")),
    ("spark-role", Some("executor"), worker("spark")),
    // actions/actions-runner-controller `controllers/actions.summerwind.net`, `LabelKeyPodMutation`
    (
        "actions-runner-controller/inject-registration-token",
        None,
        WORKER_WITHOUT_PRESET,
    ),
    // ray-project/kuberay, `RayNodeLabelKey`
    ("ray.io/is-ray-node", None, WORKER_WITHOUT_PRESET),
    // jupyterhub/kubespawner, `component_label`
    ("component", Some("singleuser-server"), JobKind::Server),
    (PRE_PULL, None, JobKind::Server),
    ("workflows.argoproj.io/workflow", None, JobKind::Batch),
    ("tekton.dev/taskRun", None, JobKind::Batch),
    ("kubernetes_executor", Some("True"), JobKind::Batch),
    ("kubernetes_pod_operator", Some("True"), JobKind::Batch),
    ("job.runner.gitlab.com/pod", None, JobKind::Batch),
    ("spark-role", Some("driver"), JobKind::Batch),
];

impl JobKind {
    /// Recognizes a pod. `owner` is the API group and kind of its controller, and `label` returns one of its labels.
    pub fn of<'a>(owner: Option<(&str, &str)>, label: impl Fn(&str) -> Option<&'a str>) -> Self {
        for (key, expected, kind) in LABELS {
            if label(key).is_some_and(|value| expected.is_none_or(|expected| expected == value)) {
                return kind;
            }
        }

        match owner {
            Some(("batch", "Job")) => Self::Batch,
            Some((group, kind)) if Operator::from_server_pod_owner(group, kind).is_some() => {
                Self::Server
            }
            _ => Self::Unknown,
        }
    }
}
