use proptest::prelude::*;

use super::*;

/// The bytes that matter, those that differ from them in one bit, and enough others for values to be long.
const ALPHABET: &[u8] = b"\"\"{{[[}]\\ ,:|;=\x02\xa2\xfb\xdd\xdcaaaaaaaaaaaa";

proptest! {
    #[test]
    fn chunks_give_the_same_result_as_single_bytes(
        depth in 0..5_usize,
        rest in prop::collection::vec(prop::sample::select(ALPHABET), 0..200),
        buffered in 0..200_usize,
    ) {
        let bytes = [vec![b'['; depth], rest].concat();
        let (mut scan, mut expected) = (Scan::new(0), Scan::new(0));
        let has_ended = scan.run(&bytes[..buffered.min(bytes.len())]) || scan.run(&bytes);
        prop_assert_eq!(has_ended, expected.run_by_byte(&bytes));
        prop_assert_eq!(scan, expected);
    }
}
