//! The harness for Belay's end-to-end tests. It starts a real Kubernetes control plane and simulates the rest.
//!
//! etcd, kube-apiserver, kube-controller-manager, kube-scheduler, kubectl, Helm and the `belay` binary are real. The
//! kubelets ([`node_agent`]), kube-proxy ([`service_proxy`], [`load`]) and the container images of test workloads are
//! simulated. The API server therefore behaves as in production. A request that a test counts as served used a socket
//! that was open only while its pod was running.
//!
//! Tests use [`world`]. The other modules are its building blocks, which `cargo xtask` also uses.
//!
//! The harness runs only on Linux, because every instance owns one octet of `127.0.0.0/8` (see [`instance`]).

#[cfg(not(target_os = "linux"))]
compile_error!(
    "the test cluster runs on Linux only: it needs all of 127.0.0.0/8, setpriv and /proc"
);

mod account;
pub mod admission;
pub mod api_proxy;
pub mod arc;
pub mod argo_cd;
pub mod audit;
pub mod availability;
pub mod clock;
pub mod control_plane;
pub mod descheduler;
pub mod endpoints;
pub mod evictions;
pub mod instance;
pub mod karpenter;
pub mod keda;
pub mod load;
pub mod longhorn;
pub mod metrics;
pub mod network;
pub mod node_agent;
pub mod pki;
pub mod plain_http;
pub mod process;
pub mod service_proxy;
pub mod soak;
pub mod standing;
pub mod terminal;
pub mod tools;
pub mod watching;
pub mod world;

pub use belay_test_programs as programs;
