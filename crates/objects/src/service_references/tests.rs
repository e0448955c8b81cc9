use super::*;

/// Returns whether a pod in `shop` refers to the Service `shop/db`.
fn refers_to_db(found: &[ServiceDigest]) -> bool {
    found.contains(&ServiceDigest::local("db"))
        || found.contains(&ServiceDigest::qualified("db", "shop"))
}

#[test]
fn variable_refers_to_a_service_only_by_its_whole_host_name() {
    let table = [
        ("A", "db.shop", true),
        ("A", "DB.shop.svc", true),
        ("A", "db.shop.svc.cluster.local.", true),
        ("A", "db.$(POD_NAMESPACE).svc:$(PORT)", true),
        ("A", "db-0.db", true),
        ("A", "db-0.db.shop.svc.cluster.local", true),
        ("A", "db:5432", true),
        ("A", "postgres://user:a=b@db/orders?ssl=on", true),
        ("A", "jdbc:postgresql://db/orders", true),
        ("A", "mongodb://other:27017,db:27017/orders", true),
        ("A", "dns:///db:50051", true),
        ("A", "user:secret@tcp(db:3306)/orders", true),
        ("A", "user=app host=db", true),
        ("A", "Server=db;Database=orders", true),
        ("A", r#"{"url":"http://db"}"#, true),
        ("IMAGE_SERVICE_URL", "http://db", true),
        ("A", "redis://:a/b@db", true),
        ("A", "postgres://db:1234,x@other/orders", false),
        ("PGHOST", "db", true),
        ("KAFKA_BROKERS_1", "other,db", true),
        ("A", "db", false),
        ("HOST_USER", "db", false),
        ("HOST", "db-2", false),
        ("HOST", "mydb", false),
        ("HOST", "db$(SUFFIX)", false),
        ("HOST", "db.other", false),
        ("HOST", "db.svc", false),
        ("HOST", "db.shop.", false),
        ("HOST", "db.shop.example.com", false),
        ("HOST", "www.db.shop", false),
        ("A", "orders.db", false),
        ("A", "postgres://db:1234@other/db", false),
        ("DATABASE_URL", "host=other dbname=db", false),
        ("BACKUP_URL", "s3://db/daily", false),
        ("DB_IMAGE", "db:16", false),
        ("NO_PROXY", "localhost,db.shop", false),
    ];
    for (name, value, expected) in table {
        assert_eq!(
            refers_to_db(&find([(name, value)].into_iter(), [].into_iter())),
            expected,
            "{name}={value}"
        );
    }
}

#[test]
fn flag_applies_only_to_its_own_value() {
    let table: [(&[&str], _); _] = [
        (&["--redis-host=db"], true),
        (&["--redis-host", "db"], true),
        (&["sh", "-c", "migrate --host db && serve"], true),
        (&["--host", "other", "db"], false),
        (&["--host=other", "db"], false),
        (&["flask", "db", "upgrade"], false),
    ];
    for (arguments, expected) in table {
        assert_eq!(
            refers_to_db(&find([].into_iter(), arguments.iter().copied())),
            expected,
            "{arguments:?}"
        );
    }
}
