use super::*;

#[test]
fn clones_keep_earlier_names_and_do_not_see_each_others_strings() {
    let mut original = Names::default();
    let first = original.intern("first");
    let mut copy = original.clone();
    let (in_original, in_copy) = (original.intern("original"), copy.intern("copy"));
    assert_eq!(
        (
            copy.intern("first"),
            copy.find("original"),
            original.find("copy")
        ),
        (first, None, None)
    );
    assert_eq!(
        (original.text(in_original), copy.text(in_copy)),
        ("original", "copy")
    );
    // The remaining owner of the shared strings must not renumber its own strings.
    drop(original);
    let last = copy.intern("last");
    assert_eq!(
        [first, in_copy, last, Name::NONE].map(|name| copy.text(name)),
        ["first", "copy", "last", ""]
    );
    assert_eq!(copy.texts().collect::<Vec<_>>(), ["first", "copy", "last"]);
}
