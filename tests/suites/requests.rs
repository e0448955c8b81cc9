//! EvictionRequests (KEP-4563): on an API server that serves them, with the controller that no program of 1.37 contains
//! played by [`belay_e2e::eviction_requests`]; and on one that does not, where everything else goes on.

mod handed_over;
mod left;
mod stage;
mod unserved;
mod withdrawn;
