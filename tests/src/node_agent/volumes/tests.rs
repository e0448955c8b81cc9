use super::*;

#[test]
fn files_are_replaced_atomically_and_only_on_change() {
    let dir = std::env::temp_dir().join(format!("belay-volumes-{}", std::process::id()));
    let write = |content: &str| {
        replace_files(
            &dir,
            &Files::from([("a/b.yaml".to_owned(), content.as_bytes().to_vec())]),
        )
        .unwrap();
        let path = dir.join("a/b.yaml");
        (
            std::fs::read_to_string(&path).unwrap(),
            std::fs::metadata(&path).unwrap().modified().unwrap(),
        )
    };
    let (first, written) = write("1");
    assert_eq!(first, "1");
    assert_eq!(write("1"), ("1".to_owned(), written));
    assert_eq!(write("2").0, "2");
    assert_eq!(
        std::fs::read_dir(&dir).unwrap().count(),
        3,
        "only one version and two symlinks remain"
    );
    std::fs::remove_dir_all(&dir).unwrap();
}

#[test]
fn items_choose_and_rename_keys() {
    let files = Files::from([("a".to_owned(), vec![1]), ("b".to_owned(), vec![2])]);
    let item = KeyToPath {
        key: "a".into(),
        path: "x/y".into(),
        ..KeyToPath::default()
    };
    assert_eq!(
        select(files.clone(), Some(&[item])),
        Files::from([("x/y".to_owned(), vec![1])])
    );
    assert_eq!(select(files.clone(), None), files);
}
