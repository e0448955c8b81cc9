//! Devices, and claims for them, in small clusters.

use serde_json::{Value, json};

use super::{Scene, merge};

/// A request for so many devices of a class.
pub(crate) fn request(class: &str, count: i64) -> Value {
    json!({"name": class, "exactly": {"deviceClassName": class, "count": count}})
}

/// A request for one device of the class `gpu` of which this is true.
pub(crate) fn selecting(expression: &str) -> Value {
    json!({"name": "gpu", "exactly": {"deviceClassName": "gpu", "selectors": [{"cel": {"expression": expression}}]}})
}

/// What a pod's spec says to have a claim made of this template, which it calls the same.
pub(crate) fn own(template: &str) -> Value {
    json!({"resourceClaims": [{"name": template, "resourceClaimTemplateName": template}]})
}

/// The same for a claim that others may have too.
pub(crate) fn shared(claim: &str) -> Value {
    json!({"resourceClaims": [{"name": claim, "resourceClaimName": claim}]})
}

/// A pod with this spec.
pub(crate) fn spec(spec: Value) -> Value {
    Value::Object([("spec".to_owned(), spec)].into_iter().collect())
}

/// So many GPUs of a node, each with a UUID.
pub(crate) fn gpus(node: &str, count: usize) -> Value {
    let gpu = |number| {
        json!({"name": format!("gpu-{number}"),
            "attributes": {"model": {"string": "a100"}, "uuid": {"string": format!("GPU-{node}-{number}")}}})
    };
    json!({"driver": "gpu.example.com", "nodeName": node, "pool": {"name": node, "generation": 1, "resourceSliceCount": 1},
        "devices": (0..count).map(gpu).collect::<Vec<_>>()})
}

impl Scene {
    /// With the classes `gpu` and `nic`, and the template `gpu` for one GPU.
    pub(crate) fn with_classes() -> Self {
        let class = |name: &str| {
            let expression = format!("device.driver == '{name}.example.com'");
            json!({"kind": "DeviceClass", "metadata": {"name": name}, "spec": {"selectors": [{"cel": {"expression": expression}}]}})
        };
        Self::default().with(class("gpu")).with(class("nic")).claim_template("one", &[request("gpu", 1)])
    }

    /// With a node of the group `gpu` and its slice, `NODE-gpus`.
    pub(crate) fn gpu_node(self, name: &str, count: usize) -> Self {
        self.group_node(name, "gpu", &json!({})).gpus(name, count)
    }

    /// With the slice `NODE-gpus`.
    pub(crate) fn gpus(self, node: &str, count: usize) -> Self {
        self.with(
            json!({"kind": "ResourceSlice", "metadata": {"name": format!("{node}-gpus")}, "spec": gpus(node, count)}),
        )
    }

    /// With so many devices of the class `nic` that all nodes reach.
    pub(crate) fn fabric(self, count: usize) -> Self {
        let devices: Vec<Value> = (0..count).map(|number| json!({"name": format!("nic-{number}")})).collect();
        self.with(json!({"kind": "ResourceSlice", "metadata": {"name": "fabric"}, "spec": {"driver": "nic.example.com",
            "allNodes": true, "pool": {"name": "fabric", "resourceSliceCount": 1}, "devices": devices}}))
    }

    pub(crate) fn claim_template(self, name: &str, requests: &[Value]) -> Self {
        self.with(json!({"kind": "ResourceClaimTemplate", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"spec": {"devices": {"requests": requests}}}}))
    }

    /// With a claim for one device of a class, which is not allocated.
    pub(crate) fn claim(self, name: &str, class: &str) -> Self {
        self.with(json!({"kind": "ResourceClaim", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"devices": {"requests": [request(class, 1)]}}}))
    }

    /// With one that holds a device of a node, or of the fabric, for so many pods.
    pub(crate) fn allocated(self, name: &str, pool: &str, device: &str, pods: usize) -> Self {
        let class = &device[..3];
        let result =
            json!({"request": class, "driver": format!("{class}.example.com"), "pool": pool, "device": device});
        let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [pool]}]});
        let selector = (pool != "fabric").then(|| json!({"nodeSelectorTerms": [term]}));
        let status = json!({"allocation": {"devices": {"results": [result]}, "nodeSelector": selector},
            "reservedFor": vec![json!({"resource": "pods", "name": "some", "uid": "some"}); pods]});
        self.claim(name, class).change(name, &json!({"status": status}))
    }

    /// The pod has this device by a claim that was made of the template `one`.
    pub(crate) fn holding(self, pod: &str, pool: &str, device: &str) -> Self {
        let claim = format!("{pod}-claim");
        let mut over = json!({"status": {"resourceClaimStatuses": [{"name": "one", "resourceClaimName": claim}]}});
        merge(&mut over, &spec(own("one")));
        self.change(pod, &over).allocated(&claim, pool, device, 1)
    }

    /// Others have all these GPUs of a node.
    pub(crate) fn taken(self, node: &str, count: usize) -> Self {
        (0..count)
            .fold(self, |scene, number| scene.allocated(&format!("{node}-{number}"), node, &format!("gpu-{number}"), 1))
    }

    /// The type that was offered last brings these.
    pub(crate) fn bringing(mut self, slice: Value) -> Self {
        self.types.last_mut().unwrap().resource_slices.push(serde_json::from_value(slice).unwrap());
        self
    }
}
