//! Adds an application of several StatefulSets, and a webhook.

use super::Generator;
use crate::tests::workload::Workload;

impl Generator {
    pub(super) fn add_application_and_webhook(&mut self) {
        // The themes with other workers have no capacity to spare.
        if !self.workers.starts_with(&["n1", "n2", "n3"]) {
            return;
        }

        let flags = &self.scenario.flags;
        let nodes_return = flags.exec.is_some() && !flags.deletes_nodes();
        for name in ["zone-a", "zone-b", "zone-c"] {
            let mut zone = Workload::zone(name, &[self.worker()]);
            match self.rng.below(4) {
                0 => zone.is_pinned = nodes_return,
                1 => zone.nodes.push(self.worker()),
                _ => {}
            }
            // All pods can be on one node, whose drain must end within `--timeout`.
            zone.startup = self.rng.choose(&[0, 12, 25]);
            self.scenario.workloads.push(zone);
        }
        self.accept("restarts");

        let node = self.worker();
        self.add(Workload::webhook("certs", node));
    }
}
