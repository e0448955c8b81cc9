//! Counts evictions and NodeClaims in the API server's audit log.

use std::collections::BTreeSet;
use std::path::PathBuf;

use belay_e2e::world::BELAY_USER_PREFIX;
use belay_e2e::{audit, karpenter};

/// The successful writes up to the last call of [`AuditLog::refresh`].
#[derive(Default)]
pub(crate) struct AuditLog {
    path: PathBuf,
    offset: u64,
    /// The namespaces and names of evicted pods. Evicting a terminating pod also succeeds, so this is a set.
    evicted_pods: BTreeSet<(String, String)>,
    /// The NodeClaims that Karpenter has written to, which it does for every NodeClaim that it launches. Karpenter's
    /// create requests are of no use, because the log omits generated names.
    launched_claims: BTreeSet<String>,
    /// The NodeClaims that Belay has created.
    planned_claims: BTreeSet<String>,
}

impl AuditLog {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self {
            path,
            ..Self::default()
        }
    }

    /// Reads the entries that were added since the last call.
    pub(crate) fn refresh(&mut self) -> anyhow::Result<()> {
        let (writes, offset) = audit::writes_since(&self.path, self.offset, "")?;
        self.offset = offset;
        for write in writes
            .into_iter()
            .filter(|write| write.code < 300 && !write.dry_run)
        {
            let is_claim = write.resource.split('/').next() == Some("nodeclaims");
            if write.resource == "pods/eviction" {
                self.evicted_pods.insert((write.namespace, write.name));
            } else if is_claim
                && write.verb == "create"
                && write.user.starts_with(BELAY_USER_PREFIX)
            {
                self.planned_claims.insert(write.name);
            } else if is_claim && write.verb != "create" && write.user == karpenter::USER {
                self.launched_claims.insert(write.name);
            }
        }
        Ok(())
    }

    /// Returns the number of pods that any client has evicted in a namespace.
    pub(crate) fn evictions(&self, namespace: &str) -> usize {
        self.evicted_pods
            .iter()
            .filter(|pod| pod.0 == namespace)
            .count()
    }

    /// Returns the number of NodeClaims that Karpenter has created in a NodePool.
    pub(crate) fn claims_by_karpenter(&self, pool: &str) -> usize {
        let prefix = format!("{pool}-");
        self.launched_claims
            .difference(&self.planned_claims)
            .filter(|name| name.starts_with(&prefix))
            .count()
    }
}
