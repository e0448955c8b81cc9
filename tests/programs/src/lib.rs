//! The programs that tests run, built from source once and kept in a cache outside the work tree.
//!
//! `tests/go/control-plane/go.mod` names those of a test cluster as tool dependencies, so the Go module proxy is the only
//! place they come from and `go.sum` pins every byte. The programs of `tests/go/oracles`, `tests/go/promql`, `tests/go/schemas`,
//! `tests/go/karpenter`, `tests/go/descheduler` and `tests/go/peer-webhook` are built in the same way from modules of their own, and for some of them
//! from source of our own, so what tells one build of them from another is those files; only the tests that run them ask
//! for them. Of KEDA, cert-manager and the Prometheus Operator only the definitions
//! are taken, from `tests/go/keda`, `tests/go/cert-manager` and `tests/go/prometheus-operator`.

mod definitions;
pub mod process;
mod ready_made;
pub mod released;
mod workshop;

use std::path::{Path, PathBuf};

use anyhow::Context as _;

pub use definitions::{cert_manager, prometheus_operator, scaled_objects};
use workshop::Workshop;

/// Names a folder whose programs are used where present, as the Kubernetes test tooling does.
const ASSETS: &str = "KUBEBUILDER_ASSETS";

/// Where everything that is built once is kept, when set.
const CACHE: &str = "BELAY_CACHE";

/// Where a Go module says which versions it is built of.
const GO_MOD: &str = "go.mod";

/// A program and where its source is.
struct Source {
    program: &'static str,
    package: &'static str,
    /// The module whose version is the program's.
    module: &'static str,
}

const KUBERNETES: &str = "k8s.io/kubernetes";
const KARPENTER: &str = "sigs.k8s.io/karpenter";
const DESCHEDULER: &str = "sigs.k8s.io/descheduler";
const ARGO_ROLLOUTS: &str = "github.com/argoproj/argo-rollouts";
const PROMETHEUS: &str = "github.com/prometheus/prometheus";
const KUBERNETES_API: &str = "k8s.io/api";

/// In this order the most costly build comes first and warms Go's build cache for the rest.
const SOURCES: [Source; 6] = [
    Source { program: "kube-apiserver", package: "k8s.io/kubernetes/cmd/kube-apiserver", module: KUBERNETES },
    Source {
        program: "kube-controller-manager",
        package: "k8s.io/kubernetes/cmd/kube-controller-manager",
        module: KUBERNETES,
    },
    Source { program: "kube-scheduler", package: "k8s.io/kubernetes/cmd/kube-scheduler", module: KUBERNETES },
    Source { program: "kubectl", package: "k8s.io/kubernetes/cmd/kubectl", module: KUBERNETES },
    Source { program: "etcd", package: "go.etcd.io/etcd/server/v3", module: "go.etcd.io/etcd/server/v3" },
    Source { program: "helm", package: "helm.sh/helm/v4/cmd/helm", module: "helm.sh/helm/v4" },
];

/// A program with a Go module of its own, around packages of somebody else.
struct Own {
    source: Source,
    /// The folder of its Go module.
    folder: &'static str,
    /// The file there that says which versions it is built of.
    go_mod: &'static str,
    /// The time to build it matters more than its speed. Go compiles faster without optimization.
    is_unoptimized: bool,
    /// The files that it is built from, besides the modules that these pin.
    files: &'static [&'static str],
}

/// See [`removal_order`].
static REMOVAL_ORDER: Own = Own {
    source: Source { program: "removal-order", package: "./removal-order", module: KUBERNETES },
    folder: "oracles",
    go_mod: GO_MOD,
    is_unoptimized: false,
    files: &[GO_MOD, "go.sum", "removal-order/main.go"],
};

/// See [`scheduler_filters`].
static SCHEDULER_FILTERS: Own = Own {
    source: Source { program: "scheduler-filters", package: "./scheduler-filters", module: KUBERNETES },
    folder: "oracles",
    go_mod: GO_MOD,
    is_unoptimized: false,
    files: &[
        GO_MOD,
        "go.sum",
        "scheduler-filters/filters.go",
        "scheduler-filters/informers.go",
        "scheduler-filters/main.go",
    ],
};

/// See [`daemon_placement`].
static DAEMON_PLACEMENT: Own = Own {
    source: Source { program: "daemon-placement", package: "./daemon-placement", module: KUBERNETES },
    folder: "oracles",
    go_mod: GO_MOD,
    is_unoptimized: false,
    files: &[GO_MOD, "go.sum", "daemon-placement/main.go"],
};

/// See [`device_allocator`].
static DEVICE_ALLOCATOR: Own = Own {
    source: Source { program: "device-allocator", package: "./device-allocator", module: KUBERNETES },
    folder: "oracles",
    go_mod: GO_MOD,
    is_unoptimized: false,
    files: &[
        GO_MOD,
        "go.sum",
        "device-allocator/allocate.go",
        "device-allocator/main.go",
        "device-allocator/selectors.go",
    ],
};

/// See [`karpenter`].
static KARPENTER_KWOK: Own = Own {
    source: Source { program: "karpenter-kwok", package: "./kwok", module: KARPENTER },
    folder: "karpenter",
    go_mod: GO_MOD,
    is_unoptimized: false,
    files: &[GO_MOD, "go.sum", "kwok/main.go"],
};

/// See [`consolidation`].
static CONSOLIDATION: Own = Own {
    source: Source { program: "consolidation", package: "./consolidation", module: KARPENTER },
    folder: "karpenter",
    go_mod: GO_MOD,
    is_unoptimized: false,
    files: &[
        GO_MOD,
        "go.sum",
        "consolidation/answer.go",
        "consolidation/cluster.go",
        "consolidation/decide.go",
        "consolidation/main.go",
        "consolidation/measure.go",
        "consolidation/question.go",
        "consolidation/store.go",
    ],
};

/// See [`descheduler`].
static THE_DESCHEDULER: Own = Own {
    source: Source { program: "descheduler", package: "sigs.k8s.io/descheduler/cmd/descheduler", module: DESCHEDULER },
    folder: "descheduler",
    go_mod: GO_MOD,
    is_unoptimized: true,
    files: &[GO_MOD, "go.sum"],
};

/// See [`argo_rollouts`].
static ROLLOUTS_CONTROLLER: Own = Own {
    source: Source {
        program: "rollouts-controller",
        package: "github.com/argoproj/argo-rollouts/cmd/rollouts-controller",
        module: ARGO_ROLLOUTS,
    },
    folder: "argo-rollouts",
    go_mod: GO_MOD,
    is_unoptimized: true,
    files: &[GO_MOD, "go.sum"],
};

/// See [`promql`].
static PROMQL: Own = Own {
    source: Source { program: "promql", package: ".", module: PROMETHEUS },
    folder: "promql",
    go_mod: GO_MOD,
    is_unoptimized: true,
    files: &[GO_MOD, "go.sum", "main.go"],
};

/// See [`peer_webhook`].
static PEER_WEBHOOK: Own = Own {
    source: Source { program: "peer-webhook", package: ".", module: "sigs.k8s.io/controller-runtime" },
    folder: "peer-webhook",
    go_mod: GO_MOD,
    is_unoptimized: false,
    files: &[GO_MOD, "go.sum", "main.go"],
};

/// The source of every program of [`schemas`].
const SCHEMAS: Source = Source { program: "schemas", package: ".", module: KUBERNETES_API };

/// See [`schemas`]: that of each Kubernetes version, the newest being the control plane's.
static ALL_SCHEMAS: [Own; 5] = [
    Own {
        source: SCHEMAS,
        folder: "schemas",
        go_mod: "v1.33.mod",
        is_unoptimized: true,
        files: &["v1.33.mod", "v1.33.sum", "main.go"],
    },
    Own {
        source: SCHEMAS,
        folder: "schemas",
        go_mod: "v1.34.mod",
        is_unoptimized: true,
        files: &["v1.34.mod", "v1.34.sum", "main.go"],
    },
    Own {
        source: SCHEMAS,
        folder: "schemas",
        go_mod: "v1.35.mod",
        is_unoptimized: true,
        files: &["v1.35.mod", "v1.35.sum", "main.go"],
    },
    Own {
        source: SCHEMAS,
        folder: "schemas",
        go_mod: "v1.36.mod",
        is_unoptimized: true,
        files: &["v1.36.mod", "v1.36.sum", "main.go"],
    },
    Own {
        source: SCHEMAS,
        folder: "schemas",
        go_mod: GO_MOD,
        is_unoptimized: true,
        files: &[GO_MOD, "go.sum", "main.go"],
    },
];

/// The path of the program that answers in which order Kubernetes removes pods, built where it is missing. Blocks, as
/// [`Programs::ensure`] does.
///
/// # Errors
/// When Go is missing, the build fails (with the compiler's last words) or the cache cannot be written.
pub fn removal_order() -> anyhow::Result<PathBuf> {
    REMOVAL_ORDER.ensure()
}

/// The path of the program that answers which nodes kube-scheduler refuses a pod, built where it is missing. Blocks, as
/// [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn scheduler_filters() -> anyhow::Result<PathBuf> {
    SCHEDULER_FILTERS.ensure()
}

/// The path of the program that answers on which nodes a DaemonSet's controller wants a pod, built where it is missing.
/// Blocks, as [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn daemon_placement() -> anyhow::Result<PathBuf> {
    DAEMON_PLACEMENT.ensure()
}

/// The path of the program that answers which devices kube-scheduler gives to claims, built where it is missing. Blocks,
/// as [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn device_allocator() -> anyhow::Result<PathBuf> {
    DEVICE_ALLOCATOR.ensure()
}

/// The path of Karpenter with its kwok provider, built where it is missing. Blocks, as [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn karpenter() -> anyhow::Result<PathBuf> {
    KARPENTER_KWOK.ensure()
}

/// The path of the program that answers which nodes Karpenter would consolidate, built where it is missing. Blocks, as
/// [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn consolidation() -> anyhow::Result<PathBuf> {
    CONSOLIDATION.ensure()
}

/// The path of the descheduler, built where it is missing. Blocks, as [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn descheduler() -> anyhow::Result<PathBuf> {
    THE_DESCHEDULER.ensure()
}

/// The path of Argo Rollouts' controller, built where it is missing, and its definitions. Blocks, as [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn argo_rollouts() -> anyhow::Result<(PathBuf, String)> {
    Ok((ROLLOUTS_CONTROLLER.ensure()?, definitions::ROLLOUTS.definitions()?))
}

/// The path of the program that answers for Prometheus' parsers and its engine, built where it is missing. Blocks, as
/// [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn promql() -> anyhow::Result<PathBuf> {
    PROMQL.ensure()
}

/// The path of the webhook on controller-runtime that Belay's is measured beside, built where it is missing. Blocks, as
/// [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn peer_webhook() -> anyhow::Result<PathBuf> {
    PEER_WEBHOOK.ensure()
}

/// The programs that know the API types of a Kubernetes version, oldest first, each with that version (`v0.33.13`: as the
/// Go module counts it); built where they are missing. Blocks, as [`Programs::ensure`] does.
///
/// # Errors
/// As [`removal_order`].
pub fn schemas() -> anyhow::Result<Vec<(String, PathBuf)>> {
    ALL_SCHEMAS.iter().map(|own| Ok((own.version()?, own.ensure()?))).collect()
}

/// Builds or downloads every program and definition that the default test run needs.
pub fn ensure_all() -> anyhow::Result<()> {
    Programs::ensure()?;
    let oracles = [&REMOVAL_ORDER, &SCHEDULER_FILTERS, &DEVICE_ALLOCATOR, &DAEMON_PLACEMENT, &CONSOLIDATION];
    for own in oracles.into_iter().chain([&KARPENTER_KWOK, &THE_DESCHEDULER, &PROMQL]).chain(&ALL_SCHEMAS) {
        own.ensure()?;
    }
    [scaled_objects, cert_manager, prometheus_operator].iter().try_for_each(|definitions| definitions().map(drop))
}

impl Own {
    fn workshop(&self) -> anyhow::Result<Workshop> {
        Workshop::new(folder(self.folder), self.go_mod, cache_folder()?.join("programs"), which("go"))
    }

    fn ensure(&'static self) -> anyhow::Result<PathBuf> {
        self.workshop()?.own(self)
    }

    /// The version of the module that it is built around.
    fn version(&self) -> anyhow::Result<String> {
        self.workshop()?.version_of(self.source.module)
    }
}

/// The paths of programs that are there and executable.
#[derive(Debug, Clone)]
pub struct Programs {
    /// etcd.
    pub etcd: PathBuf,
    /// The API server.
    pub kube_apiserver: PathBuf,
    /// The controller-manager.
    pub kube_controller_manager: PathBuf,
    /// The scheduler.
    pub kube_scheduler: PathBuf,
    /// kubectl, of the API server's version.
    pub kubectl: PathBuf,
    /// Helm.
    pub helm: PathBuf,
}

impl Programs {
    /// Finds the programs in `KUBEBUILDER_ASSETS` or the cache and builds those that are missing, which takes minutes
    /// the first time. Blocks; writes one line per program built to standard error.
    ///
    /// # Errors
    /// When Go is missing, a build fails (with the compiler's last words) or the cache cannot be written.
    pub fn ensure() -> anyhow::Result<Self> {
        let assets = std::env::var_os(ASSETS).map(PathBuf::from);
        control_plane()?.ensure(assets.as_deref())
    }
}

fn control_plane() -> anyhow::Result<Workshop> {
    Workshop::new(folder("control-plane"), GO_MOD, cache_folder()?.join("programs"), which("go"))
}

/// `$BELAY_CACHE`, `$XDG_CACHE_HOME/belay` or `~/.cache/belay`.
///
/// # Errors
/// When none of the three is known.
pub fn cache_folder() -> anyhow::Result<PathBuf> {
    let from = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    from(CACHE)
        .or_else(|| from("XDG_CACHE_HOME").map(|folder| folder.join("belay")))
        .or_else(|| from("HOME").map(|folder| folder.join(".cache/belay")))
        .with_context(|| format!("no place for built programs: set {CACHE} to a folder"))
}

/// The folder of a Go module.
fn folder(module: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../go").join(module)
}

/// A program of `PATH`.
pub fn which(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).map(|folder| folder.join(program)).find(|path| path.is_file())
}
