//! Devices and ResourceClaims for test clusters.

use serde_json::{Value, json};

use super::{Scene, merge};

/// Returns a request for `count` devices of a class.
pub fn request(class: &str, count: i64) -> Value {
    json!({"name": class, "exactly": {"deviceClassName": class, "count": count}})
}

/// Returns a request for one `gpu` device that matches a CEL expression.
pub fn selecting(expression: &str) -> Value {
    json!({"name": "gpu", "exactly": {"deviceClassName": "gpu", "selectors": [{"cel": {"expression": expression}}]}})
}

/// Returns a pod spec with a claim that is generated from, and named after, this template.
pub fn own(template: &str) -> Value {
    json!({"resourceClaims": [{"name": template, "resourceClaimTemplateName": template}]})
}

/// Returns a pod spec that uses a shared ResourceClaim.
pub fn shared(claim: &str) -> Value {
    json!({"resourceClaims": [{"name": claim, "resourceClaimName": claim}]})
}

/// Returns a pod with this spec.
pub fn spec(spec: Value) -> Value {
    Value::Object([("spec".to_owned(), spec)].into_iter().collect())
}

/// Returns a ResourceSlice spec with `count` GPUs on a node, each with a UUID.
pub fn gpus(node: &str, count: usize) -> Value {
    let gpu = |number| {
        json!({"name": format!("gpu-{number}"),
            "attributes": {"model": {"string": "a100"}, "uuid": {"string": format!("GPU-{node}-{number}")}}})
    };
    json!({"driver": "gpu.example.com", "nodeName": node, "pool": {"name": node, "generation": 1, "resourceSliceCount": 1},
        "devices": (0..count).map(gpu).collect::<Vec<_>>()})
}

impl Scene {
    /// Creates a cluster with the DeviceClasses `gpu` and `nic`, and the template `one`, which requests one GPU.
    pub fn with_classes() -> Self {
        let class = |name: &str| {
            let expression = format!("device.driver == '{name}.example.com'");
            json!({"kind": "DeviceClass", "metadata": {"name": name}, "spec": {"selectors": [{"cel": {"expression": expression}}]}})
        };
        Self::default()
            .with(class("gpu"))
            .with(class("nic"))
            .claim_template("one", &[request("gpu", 1)])
    }

    /// Adds a node in the node group `gpu`, and its ResourceSlice `NODE-gpus`.
    pub fn gpu_node(self, name: &str, count: usize) -> Self {
        self.group_node(name, "gpu", &json!({})).gpus(name, count)
    }

    /// Adds the ResourceSlice `NODE-gpus`.
    pub fn gpus(self, node: &str, count: usize) -> Self {
        self.with(
            json!({"kind": "ResourceSlice", "metadata": {"name": format!("{node}-gpus")}, "spec": gpus(node, count)}),
        )
    }

    /// Adds `count` devices of the class `nic` that all nodes can access.
    pub fn fabric(self, count: usize) -> Self {
        let devices: Vec<Value> = (0..count)
            .map(|number| json!({"name": format!("nic-{number}")}))
            .collect();
        self.with(json!({"kind": "ResourceSlice", "metadata": {"name": "fabric"}, "spec": {"driver": "nic.example.com",
            "allNodes": true, "pool": {"name": "fabric", "resourceSliceCount": 1}, "devices": devices}}))
    }

    pub fn claim_template(self, name: &str, requests: &[Value]) -> Self {
        self.with(
            json!({"kind": "ResourceClaimTemplate", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"spec": {"devices": {"requests": requests}}}}),
        )
    }

    /// Adds an unallocated ResourceClaim for one device of a class.
    pub fn claim(self, name: &str, class: &str) -> Self {
        self.with(
            json!({"kind": "ResourceClaim", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"devices": {"requests": [request(class, 1)]}}}),
        )
    }

    /// Adds a ResourceClaim that is allocated to a node or fabric device, and reserved for `pods` pods.
    pub fn allocated(self, name: &str, pool: &str, device: &str, pods: usize) -> Self {
        let class = &device[..3];
        let result = json!({"request": class, "driver": format!("{class}.example.com"), "pool": pool, "device": device});
        let term =
            json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [pool]}]});
        let selector = (pool != "fabric").then(|| json!({"nodeSelectorTerms": [term]}));
        let status = json!({"allocation": {"devices": {"results": [result]}, "nodeSelector": selector},
            "reservedFor": vec![json!({"resource": "pods", "name": "some", "uid": "some"}); pods]});
        self.claim(name, class)
            .change(name, &json!({"status": status}))
    }

    /// Allocates a device to a pod through a claim generated from the template `one`.
    pub fn holding(self, pod: &str, pool: &str, device: &str) -> Self {
        let claim = format!("{pod}-claim");
        let mut overrides = json!({"status": {"resourceClaimStatuses": [{"name": "one", "resourceClaimName": claim}]}});
        merge(&mut overrides, &spec(own("one")));
        self.change(pod, &overrides)
            .allocated(&claim, pool, device, 1)
    }

    /// Allocates a node's first `count` GPUs to other pods.
    pub fn taken(self, node: &str, count: usize) -> Self {
        (0..count).fold(self, |scene, number| {
            scene.allocated(
                &format!("{node}-{number}"),
                node,
                &format!("gpu-{number}"),
                1,
            )
        })
    }

    /// Adds a ResourceSlice to the most recently added instance type.
    pub fn with_type_slice(mut self, slice: Value) -> Self {
        self.types
            .last_mut()
            .unwrap()
            .resource_slices
            .push(serde_json::from_value(slice).unwrap());
        self
    }
}
