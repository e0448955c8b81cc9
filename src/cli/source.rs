//! The flags that select the cluster state for `plan`, `fit`, `template` and `snapshot`.

use std::path::PathBuf;

use belay_cluster::live::snapshot::add_karpenter_metrics;
use clap::{Args, ValueHint};

use super::connect::{BelayNamespace, ConnectArgs};
use crate::input::read_live_cluster;
use belay_snapshot::{Cluster, Source, karpenter_metrics};

#[derive(Debug, Args)]
pub(super) struct SourceArgs {
    /// Read objects from a file or directory instead of the cluster, or from standard input with -. Can be repeated.
    ///
    /// Accepts snapshots, the YAML or JSON output of kubectl get, the output of kubectl cluster-info dump, and
    /// must-gather directories. Files can be compressed with gzip.
    #[arg(long, value_name = "PATH", value_hint = ValueHint::AnyPath, help_heading = "Input")]
    from: Vec<PathBuf>,
    /// File with the output of Karpenter's /metrics endpoint, which provides prices and failure counts. By default,
    /// Belay reads the metrics from Karpenter's pods, unless --from is set.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Input")]
    karpenter_metrics: Option<PathBuf>,
}

impl SourceArgs {
    /// Reads the `--from` files, or the live cluster if there are none.
    pub(super) async fn read(&self, connect: &ConnectArgs, belay: &BelayNamespace) -> anyhow::Result<Cluster> {
        let metrics = self.karpenter_metrics.as_deref().map(karpenter_metrics::load).transpose()?;
        let mut cluster = if self.is_live() {
            let client = connect.connect().await?;
            let mut cluster = read_live_cluster(&client, &belay.belay_namespace).await?;
            if metrics.is_none() {
                add_karpenter_metrics(&mut cluster, &client).await;
            }
            cluster
        } else {
            Cluster::read(&self.from.iter().cloned().map(Source::from).collect::<Vec<_>>())?
        };
        if let Some(metrics) = metrics {
            cluster.info.set_karpenter_metrics(metrics);
        }
        cluster.info.warnings().for_each(super::output::write_err);
        Ok(cluster)
    }

    /// Returns whether the input is the live cluster.
    pub(super) fn is_live(&self) -> bool {
        self.from.is_empty()
    }

    pub(super) fn reads_stdin(&self) -> bool {
        self.from.iter().any(|path| Source::from(path.clone()) == Source::Stdin)
    }
}
