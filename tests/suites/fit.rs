//! Checks the predictions of `belay fit` and `belay template` against nodes that are added later to a real control
//! plane. The predictions cover the whole cluster, so each test has its own control plane.

mod admission;
mod empty_group;
mod fresh_nodes;
mod manifests;
mod preemption;
mod scene;
mod volumes;
