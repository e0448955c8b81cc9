//! Chooses the pod for a connection to a Service as kube-proxy does. Used by [`crate::service_proxy`] and
//! [`crate::load`].

use std::net::Ipv4Addr;

use k8s_openapi::api::discovery::v1::EndpointSlice;

/// One address of a Service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The pod's address.
    pub address: Ipv4Addr,
    /// The pod's port.
    pub port: u16,
    /// Whether the endpoint accepts new connections.
    pub ready: bool,
    /// Like `ready`, but can also be true while the pod is terminating.
    pub serving: bool,
    /// Whether the pod is terminating.
    pub terminating: bool,
    /// The pod's name, or empty if the endpoint does not refer to a pod.
    pub pod: String,
}

/// Returns the endpoints in a Service's slices for the named port. The name is empty for an unnamed port.
pub fn from_slices<'a>(
    slices: impl Iterator<Item = &'a EndpointSlice>,
    port_name: &str,
) -> Vec<Endpoint> {
    slices
        .flat_map(|slice| from_slice(slice, port_name))
        .collect()
}

fn from_slice(slice: &EndpointSlice, port_name: &str) -> Vec<Endpoint> {
    let mut ports = slice.ports.iter().flatten();
    let port = ports
        .find(|port| port.name.as_deref().unwrap_or_default() == port_name)
        .and_then(|port| port.port)
        .and_then(|port| u16::try_from(port).ok());
    let Some(port) = port else {
        return Vec::new();
    };
    let endpoints = slice.endpoints.iter().flatten();
    endpoints
        .flat_map(|endpoint| {
            let conditions = endpoint.conditions.clone().unwrap_or_default();
            // The defaults for unset conditions follow the API documentation of these fields.
            let ready = conditions.ready.unwrap_or(true);
            let pod = endpoint
                .target_ref
                .as_ref()
                .and_then(|target| target.name.clone());
            endpoint.addresses.iter().filter_map(move |address| {
                Some(Endpoint {
                    address: address.parse().ok()?,
                    port,
                    ready,
                    serving: conditions.serving.unwrap_or(ready),
                    terminating: conditions.terminating.unwrap_or(false),
                    pod: pod.clone().unwrap_or_default(),
                })
            })
        })
        .collect()
}

/// Chooses the endpoint for the `turn`th connection among the ready endpoints. If none is ready, falls back to those
/// that are serving and terminating (kube-proxy, `pkg/proxy/topology.go`, KEP-1669).
pub fn choose(endpoints: &[Endpoint], turn: usize) -> Option<&Endpoint> {
    let pick = |eligible: &dyn Fn(&Endpoint) -> bool| {
        let eligible: Vec<&Endpoint> = endpoints
            .iter()
            .filter(|endpoint| eligible(endpoint))
            .collect();
        (!eligible.is_empty()).then(|| eligible[turn % eligible.len()])
    };
    pick(&|endpoint| endpoint.ready)
        .or_else(|| pick(&|endpoint| endpoint.serving && endpoint.terminating))
}

#[cfg(test)]
mod tests;
