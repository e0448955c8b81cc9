use super::*;

#[test]
fn image_name_ignores_registry_and_version() {
    for (image, unversioned, short) in [
        ("belay", "belay", "belay"),
        ("belay:0.1.0", "belay", "belay"),
        ("registry.example/belay:0.1.0", "registry.example/belay", "belay"),
        ("localhost:5000/belay", "localhost:5000/belay", "belay"),
        ("localhost:5000/belay:1@sha256:00", "localhost:5000/belay", "belay"),
        ("belay.dev/web", "belay.dev/web", "web"),
    ] {
        assert_eq!(without_version(image), unversioned, "{image}");
        assert_eq!(short_name(image), short, "{image}");
    }
}

#[test]
fn durations_of_annotations_are_read() {
    for (text, expected) in [
        ("250ms", Some(250)),
        ("3s", Some(3000)),
        ("1.5s", Some(1500)),
        ("2m", Some(120_000)),
        ("never", None),
        ("-1s", None),
        ("3", None),
    ] {
        let expected = expected.map(Duration::from_millis);
        assert_eq!(parse_duration(text), expected, "{text}");
    }
}
