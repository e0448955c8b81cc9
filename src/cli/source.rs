//! Where the commands that simulate, and `belay snapshot`, take a cluster from.

use std::path::PathBuf;

use belay_cluster::live::snapshot::add_karpenter_metrics;
use clap::{Args, ValueHint};

use super::connect::{BelayNamespace, ConnectArgs};
use crate::input::live;
use belay_snapshot::{Cluster, Source, karpenter_metrics};

#[derive(Debug, Args)]
pub(super) struct SourceArgs {
    /// Read this instead of the cluster: what kubectl wrote as YAML or JSON, a folder of it, or a snapshot; - is standard
    /// input. May be given several times.
    #[arg(long, value_name = "PATH", value_hint = ValueHint::AnyPath, help_heading = "Input")]
    from: Vec<PathBuf>,
    /// What Karpenter answered at /metrics, for prices and its own failures; by default its pods in the cluster are asked.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Input")]
    karpenter_metrics: Option<PathBuf>,
}

impl SourceArgs {
    /// Reads the files, or the cluster where none are named.
    pub(super) async fn read(&self, connect: &ConnectArgs, belay: &BelayNamespace) -> anyhow::Result<Cluster> {
        let metrics = self.karpenter_metrics.as_deref().map(karpenter_metrics::load).transpose()?;
        let mut cluster = if self.is_live() {
            let client = connect.connect().await?;
            let mut cluster = live(&client, &belay.belay_namespace).await?;
            if metrics.is_none() {
                add_karpenter_metrics(&mut cluster, &client).await;
            }
            cluster
        } else {
            Cluster::read(&self.from.iter().cloned().map(Source::from).collect::<Vec<_>>())?
        };
        if let Some(metrics) = metrics {
            cluster.about.set_karpenter_metrics(metrics);
        }
        cluster.about.warnings().for_each(super::output::write_err);
        Ok(cluster)
    }

    /// The cluster itself is read.
    pub(super) fn is_live(&self) -> bool {
        self.from.is_empty()
    }

    /// One of the files is standard input.
    pub(super) fn reads_stdin(&self) -> bool {
        self.from.iter().any(|path| Source::from(path.clone()) == Source::Stdin)
    }
}
