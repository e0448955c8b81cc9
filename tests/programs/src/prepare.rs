//! Fills the cache for a stage before its tests start.

use super::{ALL_SCHEMAS, Need, ORACLES, Programs, prebuilt, released};

impl Need {
    /// Builds or downloads what the cache lacks. Blocks for minutes the first time.
    pub fn prepare(self) -> anyhow::Result<()> {
        match self {
            Self::NewestKubernetes => Programs::newest().map(drop),
            Self::OldestKubernetes => prebuilt::oldest().map(drop),
            Self::Karpenter => super::karpenter().map(drop),
            Self::Descheduler => super::descheduler().map(drop),
            Self::ArgoRollouts => super::argo_rollouts().map(drop),
            Self::ArgoCd => super::argo_cd().map(drop),
            Self::Prometheus => super::prometheus().map(drop),
            Self::Oracles => ORACLES
                .iter()
                .try_for_each(|oracle| oracle.ensure().map(drop)),
            Self::ChartOracles => {
                super::promql()?;
                ALL_SCHEMAS
                    .iter()
                    .try_for_each(|checker| checker.ensure().map(drop))?;
                super::prometheus_operator().map(drop)
            }
            Self::KedaCrd => super::scaled_objects().map(drop),
            Self::CertManagerCrds => super::cert_manager().map(drop),
            Self::LatestRelease => released::binary().map(drop),
            Self::PeerWebhook => super::peer_webhook().map(drop),
        }
    }
}
