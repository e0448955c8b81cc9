use super::*;

#[test]
fn why_a_try_ended_early_is_read_from_what_kubectl_says() {
    for (text, expected) in [
        ("The connection to the server 127.1.0.3:6443 was refused - did you specify", Early::ApiServer),
        ("dial tcp 127.1.0.3:6443: connect: connection refused", Early::ApiServer),
        ("error when evicting pods/\"web\": Post \"https://…\": unexpected EOF", Early::ApiServer),
        ("pods \"web\" is forbidden: not yet ready to handle request", Early::ApiServer),
        (
            "Internal error occurred: failed calling webhook \"eviction.hold.belay.dev\": dial: connection refused",
            Early::Replica,
        ),
        ("error when evicting pods/\"web\" -n \"x\": global timeout reached: 2m0s", Early::TimedOut),
        ("cannot delete Pods declare no controller", Early::Other),
    ] {
        assert_eq!(Early::of(text), expected, "{text}");
    }
}
