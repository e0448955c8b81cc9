#[cfg(unix)]
#[test]
fn only_a_literal_path_must_be_executable() {
    let table = [
        ("/bin/sh -c true", true),
        ("ssh $BELAY_NODE /missing", true),
        ("./hosts/$BELAY_NODE.sh", true),
        ("DIR=/missing make", true),
        ("./missing.sh now", false),
        ("/dev/null", false),
    ];
    for (text, is_accepted) in table {
        assert_eq!(super::check(text).is_ok(), is_accepted, "{text}");
    }
}
