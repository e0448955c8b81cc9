//! Reads other projects' CRDs from their Go modules. `go.sum` pins the modules, and nothing in them is compiled.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};
use serde::Deserialize;

use super::go_builder::{GO_MISSING, error_tail, version_of};
use super::{Need, module_dir, which};

/// A project whose CRDs the tests use.
pub(super) struct Project {
    need: Need,
    /// The directory in `tests/go` whose go.mod requires the module.
    folder: &'static str,
    module: &'static str,
    /// The paths of the required CRDs within the module.
    files: &'static [&'static str],
}

const KEDA: Project = Project {
    need: Need::KedaCrd,
    folder: "keda",
    module: "github.com/kedacore/keda/v2",
    files: &["config/crd/bases/keda.sh_scaledobjects.yaml"],
};

pub(super) const ROLLOUTS: Project = Project {
    need: Need::ArgoRollouts,
    folder: "argo-rollouts",
    module: super::ARGO_ROLLOUTS,
    files: &[
        "manifests/crds/analysis-run-crd.yaml",
        "manifests/crds/analysis-template-crd.yaml",
        "manifests/crds/cluster-analysis-template-crd.yaml",
        "manifests/crds/experiment-crd.yaml",
        "manifests/crds/rollout-crd.yaml",
    ],
};

const CERT_MANAGER: Project = Project {
    need: Need::CertManagerCrds,
    folder: "cert-manager",
    module: "github.com/cert-manager/cert-manager",
    files: &[
        "deploy/crds/cert-manager.io_certificates.yaml",
        "deploy/crds/cert-manager.io_issuers.yaml",
    ],
};

const PROMETHEUS_OPERATOR: Project = Project {
    need: Need::ChartOracles,
    folder: "prometheus-operator",
    module: "github.com/prometheus-operator/prometheus-operator",
    files: &[
        "example/prometheus-operator-crd/monitoring.coreos.com_podmonitors.yaml",
        "example/prometheus-operator-crd/monitoring.coreos.com_prometheusrules.yaml",
        "example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml",
    ],
};

/// The output of `go mod download -json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Download {
    #[serde(default)]
    dir: PathBuf,
    #[serde(default)]
    error: String,
}

/// Returns KEDA's ScaledObject CRD as YAML. The first call blocks while Go downloads the module.
///
/// # Errors
/// Fails if Go is missing, the download fails, or the module lacks the file.
pub fn scaled_objects() -> anyhow::Result<String> {
    KEDA.crds()
}

/// Returns cert-manager's Certificate and Issuer CRDs as YAML. Blocks like [`scaled_objects`].
///
/// # Errors
/// See [`scaled_objects`].
pub fn cert_manager() -> anyhow::Result<String> {
    CERT_MANAGER.crds()
}

/// Returns the Prometheus Operator's monitor and rule CRDs as YAML. Blocks like [`scaled_objects`].
///
/// # Errors
/// See [`scaled_objects`].
pub fn prometheus_operator() -> anyhow::Result<String> {
    PROMETHEUS_OPERATOR.crds()
}

impl Project {
    pub(super) fn crds(&self) -> anyhow::Result<String> {
        self.need
            .ensure_allowed(&format!("the Go module {}", self.module))?;
        let pinning_module_dir = module_dir(self.folder);
        let go_mod = pinning_module_dir.join("go.mod");
        let text = std::fs::read_to_string(&go_mod)
            .with_context(|| format!("cannot read {}", go_mod.display()))?;
        let module_version = format!("{}@{}", self.module, version_of(&text, self.module)?);
        let download_dir = download(&pinning_module_dir, &module_version)?;
        let read = |file: &&str| {
            std::fs::read_to_string(download_dir.join(file))
                .with_context(|| format!("{module_version} has no {file}"))
        };
        Ok(self
            .files
            .iter()
            .map(read)
            .collect::<anyhow::Result<Vec<_>>>()?
            .join("---\n"))
    }
}

/// Downloads `module@version`, and returns its directory.
fn download(pinning_module_dir: &Path, module_version: &str) -> anyhow::Result<PathBuf> {
    let go = which("go").context(GO_MISSING)?;
    let output = Command::new(go)
        .current_dir(pinning_module_dir)
        .args(["mod", "download", "-json", module_version])
        .stdin(Stdio::null())
        .output()
        .context("cannot run go")?;
    // Go reports module errors as JSON on standard output, and other errors on standard error.
    let Ok(response) = serde_json::from_slice::<Download>(&output.stdout) else {
        bail!(
            "go mod download {module_version} failed:\n{}",
            error_tail(&output.stderr)
        );
    };
    match response.error {
        error if error.is_empty() => Ok(response.dir),
        error => bail!("go mod download {module_version} failed: {error}"),
    }
}
