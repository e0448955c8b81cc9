use super::*;

#[test]
fn size_and_architecture_follow_from_name() {
    let table = [
        ("t2.micro", 1, 1.0, 0, "amd64"),
        ("t3.medium", 2, 4.0, 0, "amd64"),
        ("t4g.2xlarge", 8, 32.0, 0, "arm64"),
        ("m6gd.medium", 1, 4.0, 0, "arm64"),
        ("c5.9xlarge", 36, 72.0, 0, "amd64"),
        ("c5n.4xlarge", 16, 42.0, 0, "amd64"),
        ("c5n.9xlarge", 36, 96.0, 0, "amd64"),
        ("c5n.18xlarge", 72, 192.0, 0, "amd64"),
        ("c7i-flex.large", 2, 4.0, 0, "amd64"),
        ("r6a.xlarge", 4, 32.0, 0, "amd64"),
        ("g5.12xlarge", 48, 192.0, 4, "amd64"),
        ("g4dn.16xlarge", 64, 256.0, 1, "amd64"),
        ("Standard_D4s_v5", 4, 16.0, 0, "amd64"),
        ("Standard_D8plds_v5", 8, 16.0, 0, "arm64"),
        ("Standard_DS3_v2", 4, 14.0, 0, "amd64"),
        ("Standard_B2s", 2, 4.0, 0, "amd64"),
        ("Standard_B2s_v2", 2, 8.0, 0, "amd64"),
        ("Standard_E16as_v5", 16, 128.0, 0, "amd64"),
        ("Standard_F8s_v2", 8, 16.0, 0, "amd64"),
        ("Standard_NC4as_T4_v3", 4, 28.0, 1, "amd64"),
        ("n1-standard-4", 4, 15.0, 0, "amd64"),
        ("e2-highcpu-8", 8, 8.0, 0, "amd64"),
        ("t2a-standard-2", 2, 8.0, 0, "arm64"),
        ("n2-custom-6-24576", 6, 24.0, 0, "amd64"),
        ("g2-standard-48", 48, 192.0, 4, "amd64"),
        ("a2-highgpu-2g", 24, 170.0, 2, "amd64"),
    ];
    for (name, cpus, gibibytes, gpus, arch) in table {
        assert_eq!(
            (Size::from_name(name), architecture(name)),
            (
                Some(Size {
                    cpus,
                    gibibytes,
                    gpus
                }),
                Some(arch)
            ),
            "{name}"
        );
    }
}

#[test]
fn irregular_names_have_no_size() {
    let aws = [
        "",
        "m5.metal",
        "c4.8xlarge",
        "p5.48xlarge",
        "m5.0xlarge",
        "m5.99999999999xlarge",
    ];
    let others = [
        "Standard_E8-4s_v5",
        "Standard_E64s_v3",
        "Standard_DS11_v2",
        "e2-medium",
        "c-4x-amd64-linux",
        "cx21",
    ];
    for name in aws.into_iter().chain(others) {
        assert_eq!(Size::from_name(name), None, "{name}");
    }
}

#[test]
fn architecture_is_known_without_a_size() {
    for (name, arch) in [
        ("p6e-gb200.36xlarge", "arm64"),
        ("p6-b200.48xlarge", "amd64"),
    ] {
        assert_eq!(
            (Size::from_name(name), architecture(name)),
            (None, Some(arch)),
            "{name}"
        );
    }
}

#[test]
fn name_without_cpus_or_memory_has_no_size() {
    assert_eq!(
        ["custom-0-1024", "n2-custom-2-0"].map(Size::from_name),
        [None, None]
    );
}
