//! EvictionRequests (KEP-4563), on API servers that do and do not serve them. Kubernetes 1.37 does not include their
//! controller, so [`belay_e2e::eviction_requests`] simulates it.

mod handed_over;
mod left;
mod stage;
mod unserved;
mod withdrawn;
