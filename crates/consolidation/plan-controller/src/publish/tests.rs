use super::*;

fn note(by: &str, message: &str, is_named_in_message: bool) -> String {
    event(
        "uid",
        &KeptBy {
            node_pool: "ci".into(),
            by: by.into(),
            message: message.into(),
            is_named_in_message,
        },
    )
    .note
}

#[test]
fn note_names_the_blocker_once() {
    let table = [
        (
            "the pod a/b",
            "the pod a/b has the annotation c",
            true,
            ": the pod a/b has the annotation c",
        ),
        (
            "the PodDisruptionBudget a/b",
            "PodDisruptionBudget a/b blocks c",
            true,
            ": PodDisruptionBudget a/b blocks c",
        ),
        (
            "the pod a/b",
            "no node has enough CPU",
            false,
            " because of the pod a/b: no node has enough CPU",
        ),
    ];
    for (by, message, is_named, expected) in table {
        assert_eq!(
            note(by, message, is_named),
            format!("No node in pool ci can be removed{expected}")
        );
    }
}

#[test]
fn note_fits_the_limit_in_bytes() {
    for character in ["a", "é", "€"] {
        let bytes = note("the pod a/b", &character.repeat(2000), false).len();
        assert!(
            (MAX_NOTE_BYTES - 2..=MAX_NOTE_BYTES).contains(&bytes),
            "{character}: {bytes}"
        );
    }
}
