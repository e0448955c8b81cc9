use belay_testing::TempDir;

use super::*;

#[test]
fn keys_are_fnv_1a() {
    assert_eq!(
        Key::EMPTY.with(b"foo").with(b"bar"),
        Key(0x8594_4171_f739_67e8)
    );
}

#[test]
fn recording_keeps_first_responses_and_drops_unused_ones() {
    let directory = TempDir::new();
    let path = directory.write("unused", "").with_file_name("test.gz");
    for (requests, upstream, expected) in [
        ("a b a", "1", "1 1 1"),
        ("b c", "2", "1 2"),
        ("a b c", "3", "3 1 2"),
    ] {
        let mut recording = Recording::open(path.clone());
        let ask = |request: &str| {
            recording.response(Key::EMPTY.with(request.as_bytes()), || upstream.to_owned())
        };
        assert_eq!(
            requests.split(' ').map(ask).collect::<Vec<_>>().join(" "),
            expected
        );
        recording.save();
    }
}
