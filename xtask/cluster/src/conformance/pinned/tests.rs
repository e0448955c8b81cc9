use super::*;

#[test]
fn belay_must_protect_the_catalog_without_delaying_the_database() {
    // The outages of the database and of the catalog, in seconds.
    for (without_belay, with_belay, passes) in [
        ((20, 25), (18, 0), true),
        ((20, 25), (25, 0), true),
        ((20, 25), (26, 0), false),
        ((20, 25), (20, 1), false),
        ((20, 5), (20, 0), false),
    ] {
        let [baseline, outages] = [without_belay, with_belay].map(|(database, catalog)| Outages {
            database: Duration::from_secs(database),
            catalog: Duration::from_secs(catalog),
        });
        assert_eq!(
            compare(baseline, outages).is_ok(),
            passes,
            "{without_belay:?}, then {with_belay:?}"
        );
    }
}
