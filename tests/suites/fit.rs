//! `belay fit` and `belay template` on a real control plane: what they say of nodes that are not there yet comes true when
//! these come. Each test has a control plane of its own, as the answers are about all of it.

mod fresh_nodes;
mod manifests;
mod scene;
