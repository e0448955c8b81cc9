use super::*;

#[test]
fn last_stage_comes_from_dockerfile() {
    let stage = last_stage(&dockerfile().unwrap()).unwrap();
    assert!(
        stage.starts_with("FROM scratch\n") && stage.contains("\nCOPY rootfs /\n"),
        "{stage}"
    );
    assert!(stage.contains("\nUSER 65532:65532\n"), "{stage}");
}

#[test]
fn unexpected_dockerfile_is_rejected() {
    let original = dockerfile().unwrap();
    let copy = "COPY --from=build /rootfs /\n";
    let variants = [
        original.replace("image/rootfs.sh", "cp"),
        original.replace("$(image/build.sh)", "target/release/belay"),
        original.replace(copy, "COPY --from=build /src /\n"),
        original.replace(
            copy,
            &format!("{copy}COPY --from=busybox /bin/sh /bin/sh\n"),
        ),
        format!("FROM scratch\n{copy}"),
    ];
    for variant in variants {
        assert!(last_stage(&variant).is_err(), "{variant}");
    }
}

/// Returns buildah's description of a valid image, with one configuration field replaced.
fn image_with(field: &str, value: Value) -> Value {
    let mut image = json!({ "OCIv1": { "config": {
        "User": "65532:65532",
        "ExposedPorts": { "8080/tcp": {}, "8443/tcp": {} },
        "Entrypoint": ["/usr/local/bin/belay"],
        "Env": ["PATH=/usr/local/bin", "MIMALLOC_PURGE_DELAY=0"],
        "Labels": { "org.opencontainers.image.licenses": "Apache-2.0" },
    }}});
    image["OCIv1"]["config"][field] = value;
    image
}

#[test]
fn unexpected_config_field_is_rejected() {
    check_config(&image_with("User", json!("65532:65532"))).unwrap();
    let cases = [
        ("User", Value::Null),
        ("User", json!("0")),
        ("User", json!("belay")),
        ("Entrypoint", json!(["/bin/sh", "-c", "belay"])),
        ("ExposedPorts", json!({ "8443/tcp": {} })),
        ("Cmd", json!(["webhook"])),
        ("Volumes", json!({ "/tmp": {} })),
        ("Env", Value::Null),
        ("Labels", json!({})),
    ];
    for (field, value) in cases {
        assert!(
            check_config(&image_with(field, value.clone())).is_err(),
            "{field}: {value}"
        );
    }
}

/// A temporary directory with the image's files and a binary of a given size.
struct Layout(PathBuf);

impl Layout {
    fn new(name: &str, binary_size: u64) -> Self {
        let layout =
            Self(std::env::temp_dir().join(format!("belay-image-{name}-{}", std::process::id())));
        for (file, mode) in FILES {
            layout.file(file, mode);
        }
        fs::File::options()
            .write(true)
            .open(layout.0.join(FILES[1].0))
            .unwrap()
            .set_len(binary_size)
            .unwrap();
        layout
    }

    fn file(&self, name: &str, mode: u32) {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
    }
}

impl Drop for Layout {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).unwrap();
    }
}

#[test]
fn image_must_contain_exactly_the_expected_files() {
    let layout = Layout::new("files", 7);
    assert_eq!(check_files(&layout.0).unwrap(), 7);
    layout.file("bin/sh", 0o755);
    let error = check_files(&layout.0).unwrap_err().to_string();
    assert!(error.contains("755 bin/sh"), "{error}");
    fs::remove_file(layout.0.join("bin/sh")).unwrap();
    std::os::unix::fs::symlink("belay", layout.0.join("usr/local/bin/kubectl-belay")).unwrap();
    assert!(check_files(&layout.0).is_err());
    fs::remove_file(layout.0.join("usr/local/bin/kubectl-belay")).unwrap();
    layout.file(FILES[1].0, 0o4755);
    assert!(check_files(&layout.0).is_err());
    fs::remove_file(layout.0.join(FILES[0].0)).unwrap();
    assert!(check_files(&layout.0).is_err());
}

#[test]
fn oversized_image_is_rejected() {
    assert_eq!(
        check_files(&Layout::new("most", MAX_BYTES).0).unwrap(),
        MAX_BYTES
    );
    assert!(check_files(&Layout::new("more", MAX_BYTES + 1).0).is_err());
}
