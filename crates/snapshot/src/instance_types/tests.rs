use belay_simulate::objects::Expression;

use super::*;
use belay_testing::TempDir;

const FILE: &str = r#"[{
        "name": "m5.large",
        "offerings": [
            {"Price": 0.096, "Available": true, "Requirements": [{"key": "zone", "operator": "In", "values": ["a"]}]},
            {"price": 0.03, "available": false}
        ],
        "architecture": "amd64", "operatingSystems": ["linux"],
        "resources": {"cpu": "2", "memory": "8Gi"}, "allocatable": {"cpu": "1930m"},
        "resourceSlices": [{"driver": "gpu.example.com", "devices": [{"name": "gpu-0"}]}]
    }, {"name": "m5.xlarge", "resources": {"pods": "58"}, "offerings": [{"Price": 0.192}]}]"#;

#[test]
fn kwok_provider_fields_are_parsed() {
    let dir = TempDir::new();
    let types = load(&dir.write("types.json", FILE)).unwrap();
    let [large, xlarge] = types.as_slice() else { panic!("{types:?}") };
    assert_eq!((&*large.name, &*large.architecture), ("m5.large", "amd64"));
    let zone = Expression { key: "zone".into(), operator: "In".into(), values: vec!["a".into()] };
    let [available, unavailable] = large.offerings.as_slice() else { panic!("{large:?}") };
    assert_eq!((available.price, available.available, &available.requirements), (Some(0.096), true, &vec![zone]));
    assert_eq!((unavailable.price, unavailable.available), (Some(0.03), false));
    assert_eq!(large.resources["memory"], Quantity::from_units(8 << 30));
    assert_eq!(large.allocatable.as_ref().unwrap()["cpu"], Quantity::from_milli(1930));
    assert_eq!(
        (large.resources["pods"], xlarge.resources["pods"]),
        (Quantity::from_units(110), Quantity::from_units(58))
    );
    let slices = belay_simulate::InstanceType::from(large.clone()).resource_slices;
    assert_eq!((&*slices[0].driver, &*slices[0].devices[0].name), ("gpu.example.com", "gpu-0"));
}

#[test]
fn invalid_file_is_rejected() {
    let table = [
        ("", "input is empty"),
        ("[]", "no instance types found"),
        (r#"{"name": "a"}"#, "line 1: invalid type: map, expected a sequence"),
        ("[{\"name\": \"a\"},\n{\"name\": 1}]", "line 2: invalid type: integer `1`, expected a string"),
        (r#"[{"offerings": []}]"#, "line 1: missing field `name`"),
        (r#"[{"name": "a", "offerings": [{"Price": -1}]}]"#, "instance type \"a\" has a negative or non-finite price"),
        (r#"[{"name": "a", "offerings": [{"Prise": 1}]}]"#, "instance type \"a\" has an offering without a Price"),
        (r#"[{"name": "a", "offering": [{"Price": 1}]}]"#, "instance type \"a\" has no offerings"),
        (
            r#"[{"name": "a", "offerings": [{"Price": 1, "Requirements": [{"key": "b", "operator": "NotIn"}]}]}]"#,
            "with operator \"NotIn\", but only In is supported",
        ),
        (
            r#"[{"name": "a", "offerings": [{"Price": 1}], "resourceSlices": [{"driver": "b", "devices": [{}]}]}]"#,
            "instance type \"a\" has a device without a name",
        ),
        (r#"[{"name": "a", "resourceSlices": [{"spec": {"driver": "b"}}]}]"#, "line 1: missing field `driver`"),
    ];
    for (text, expected) in table {
        let error = load(&TempDir::new().write("types.json", text)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
