use super::*;

#[test]
fn retry_reason_is_parsed_from_kubectl_output() {
    for (text, expected) in [
        (
            "The connection to the server 127.1.0.3:6443 was refused - did you specify",
            RetryReason::ApiServer,
        ),
        (
            "dial tcp 127.1.0.3:6443: connect: connection refused",
            RetryReason::ApiServer,
        ),
        (
            "error when evicting pods/\"web\": Post \"https://…\": unexpected EOF",
            RetryReason::ApiServer,
        ),
        (
            "pods \"web\" is forbidden: not yet ready to handle request",
            RetryReason::ApiServer,
        ),
        (
            "Internal error occurred: failed calling webhook \"eviction.hold.belay.dev\": dial: connection refused",
            RetryReason::Replica,
        ),
        (
            "error when evicting pods/\"web\" -n \"x\": global timeout reached: 2m0s",
            RetryReason::TimedOut,
        ),
        (
            "cannot delete Pods declare no controller",
            RetryReason::Other,
        ),
    ] {
        assert_eq!(RetryReason::from_output(text), expected, "{text}");
    }
}
