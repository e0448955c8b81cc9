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

struct Case {
    text: &'static str,
    is_found: bool,
}

const fn found(text: &'static str) -> Case {
    Case {
        text,
        is_found: true,
    }
}

const fn not_found(text: &'static str) -> Case {
    Case {
        text,
        is_found: false,
    }
}

#[test]
fn lookup_prefixes_and_service_links_are_addresses() {
    let table = [
        found("--store=dns+db:10901"),
        found("dns+db"),
        found("dns+http://db.shop"),
        found("dns+other:11211,dns+db:11211"),
        found("--endpoint=dnssrv+_grpc._tcp.db"),
        found("--endpoint=dnssrv+_grpc._tcp.db.shop.svc.cluster.local"),
        found("dnssrvnoa+_memcache._tcp.db.shop.svc"),
        found("dnssrv+http://_web._tcp.db.shop"),
        found("$(DB_SERVICE_HOST)"),
        found("postgres://app@$(DB_SERVICE_HOST):$(DB_SERVICE_PORT)/orders"),
        found("psql -h ${DB_SERVICE_HOST}"),
        found("psql -h \"$DB_SERVICE_HOST\""),
        not_found("dnssrv+_db._tcp.other"),
        not_found("dns+db.other:10901"),
        not_found("user+db"),
        not_found("$(MY_DB_SERVICE_HOST)"),
        not_found("$(DB_SERVICE_HOSTNAME)"),
        not_found("DB_SERVICE_HOST"),
        not_found("no_proxy=$(DB_SERVICE_HOST)"),
    ];
    for Case { text, is_found } in table {
        let services = find([].into_iter(), [text].into_iter());
        assert_eq!(refers_to_db(&services), is_found, "{text}");
    }

    let services = find([("A", "$(MY_DB_SERVICE_HOST)")].into_iter(), [].into_iter());
    assert_eq!(services, [ServiceDigest::local("my-db")]);
}

#[test]
fn variables_are_expanded_in_their_order() {
    // Each line is a variable.
    let table = [
        found("NAME db\nA http://$(NAME):4318"),
        found("NAME db\nALIAS $(NAME)\nHOST $(ALIAS)"),
        found("RELEASE d\nHOST $(RELEASE)b"),
        found("PASSWORD a;b\nA postgres://app:$(PASSWORD)@db"),
        not_found("A http://$(NAME):4318\nNAME db"),
        not_found("NAME db\nA postgres://other/$(NAME)"),
        not_found("NAMESPACE other\nHOST db.$(NAMESPACE).svc"),
    ];
    for Case { text, is_found } in table {
        let variables = text.lines().filter_map(|line| line.split_once(' '));
        let services = find(variables, [].into_iter());
        assert_eq!(refers_to_db(&services), is_found, "{text}");
    }

    let services = find([("NAME", "db")].into_iter(), ["--host=$(NAME)"].into_iter());
    assert!(refers_to_db(&services));
}

#[test]
fn repeated_expansion_is_bounded() {
    let doubling = std::iter::repeat_n(("A", "$(A)$(A)"), 100);
    let variables = std::iter::once(("A", "x")).chain(doubling);
    assert_eq!(find(variables, [].into_iter()), []);
}

#[test]
fn file_refers_to_a_service_in_an_address_or_after_a_host_key() {
    let table = [
        found("database:\n  host: db\n  port: 5432"),
        found("redis_url: \"redis://db:6379/1\""),
        found("database: {host: db}"),
        found("brokers:\n- other\n- db"),
        found("hosts: [\"other\", \"db\"]"),
        found("hosts: other, db"),
        found(r#"{"database":{"user":"app","host":"db"}}"#),
        found("{\n  \"hosts\": [\n    \"other\",\n    \"db\"\n  ]\n}"),
        found("[database]\nhost = db # the primary"),
        found("export DB_HOST=\"db\""),
        found("spring.data.redis.host=db"),
        found("upstream backend {\n  server db;\n}"),
        found("proxy_pass http://db/api;"),
        found("[OUTPUT]\n    Host db"),
        found("<host>db</host>"),
        found("<value>hdfs://db:9000</value>"),
        not_found("host: other\nname: db"),
        not_found("host: other\nschemas:\n- db"),
        not_found("server:\n  db: orders"),
        not_found(r#"{"host":"other","name":"db"}"#),
        not_found("DB_HOST=\"other\" flask db upgrade"),
        not_found("db.shop = true"),
        not_found("# host: db"),
        not_found("; url = http://db"),
        not_found("host: other # was db:5432"),
        not_found("image: db:16"),
        not_found("allowed_origins:\n  - http://db"),
        not_found("no_proxy: localhost, db.shop"),
        not_found("Restart the server db first."),
    ];
    for Case { text, is_found } in table {
        let mut services = Vec::new();
        scan("", text, &mut services);
        assert_eq!(refers_to_db(&services), is_found, "{text}");
    }
}
