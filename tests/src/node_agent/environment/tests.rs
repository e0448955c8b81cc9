use super::*;

#[test]
fn mount_paths_are_replaced_once_and_only_as_whole_paths() {
    let mut mounts = Mounts::default();
    mounts.add("/tmp", "/tmp/belay-1/pods/u/scratch".into());
    mounts.add("/etc/belay", "/tmp/belay-1/pods/u/config".into());
    mounts.add("/etc/belay/certs/", "/tmp/belay-1/pods/u/certs".into());
    for (text, expected) in [
        (
            "/etc/belay/config.yaml",
            "/tmp/belay-1/pods/u/config/config.yaml",
        ),
        (
            "--config=/etc/belay/config.yaml",
            "--config=/tmp/belay-1/pods/u/config/config.yaml",
        ),
        (
            "/etc/belay/certs/tls.crt",
            "/tmp/belay-1/pods/u/certs/tls.crt",
        ),
        ("/tmp", "/tmp/belay-1/pods/u/scratch"),
        (
            "/tmp:/etc/belay",
            "/tmp/belay-1/pods/u/scratch:/tmp/belay-1/pods/u/config",
        ),
        ("/etc/belayed", "/etc/belayed"),
        ("/var/tmp", "/var/tmp"),
        ("no path", "no path"),
    ] {
        assert_eq!(mounts.translate(text), expected, "{text}");
    }
}

#[test]
fn variables_are_expanded_as_a_kubelet_does() {
    let variables = BTreeMap::from([("A".to_owned(), "1".to_owned())]);
    for (text, expected) in [
        ("$(A)/$(A)", "1/1"),
        ("$(B)", "$(B)"),
        ("$$(A)", "$(A)"),
        ("$A", "$A"),
        ("$(A", "$(A"),
        ("cost: 5$", "cost: 5$"),
    ] {
        assert_eq!(expand(text, &variables), expected, "{text}");
    }
}

#[test]
fn wildcard_listeners_become_the_pod_address() {
    let listen = |port: u16| Ok(SocketAddr::from(([127, 1, 2, 3], port + 1)));
    for (text, expected) in [
        ("0.0.0.0:8443", "127.1.2.3:8444"),
        (
            "--listen=0.0.0.0:80,0.0.0.0:81",
            "--listen=127.1.2.3:81,127.1.2.3:82",
        ),
        ("--serve=[::]:8080", "--serve=127.1.2.3:8081"),
        ("0.0.0.0", "0.0.0.0"),
        ("0.0.0.0:http", "0.0.0.0:http"),
        ("127.0.0.1:80", "127.0.0.1:80"),
    ] {
        assert_eq!(replace_listeners(text, listen).unwrap(), expected, "{text}");
    }
}
