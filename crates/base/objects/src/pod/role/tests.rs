use super::*;

#[test]
fn image_of_a_server_is_a_data_store() {
    for image in [
        "redis",
        "example.com/postgres-fips",
        "postgres:15.7-alpine",
        "localhost:5000/mysql:8@sha256:ab",
        "registry.example.com/hub-proxy/rabbitmq:3-management",
        "confluentinc/cp-kafka:7.6.0",
        "goharbor/valkey-photon:dev",
        "goharbor/harbor-db",
        "redis/redis-stack-server",
        "mcr.microsoft.com/mssql/server:2022-latest",
        "quay.io/sclorg/postgresql-16-c9s",
        "example.com/mysql8",
        "neo4j:5",
        "victoriametrics/victoria-metrics:v1.110.0",
    ] {
        let role = ContainerRole::of_container("metrics", image, std::iter::empty());
        assert_eq!(role, Some(ContainerRole::DataStore), "{image}");
    }
}

#[test]
fn server_that_starts_empty_is_a_volatile_store() {
    for (image, port) in [
        ("ghcr.io/dexidp/dex:v2.45.1", 5556),
        ("memcached:1.6-alpine", 8080),
        ("nats:2", 8080),
        ("example.com/custom", 11211),
    ] {
        let role = ContainerRole::of_container("main", image, [port].into_iter());
        assert_eq!(role, Some(ContainerRole::VolatileStore), "{image}");
    }
}

#[test]
fn image_of_a_client_is_not_a_data_store() {
    for image in [
        "",
        "provectuslabs/kafka-ui",
        "mongo-express",
        "postgrest/postgrest",
        "supabase/postgres-meta",
        "minio/mc",
        "umami:postgresql-latest",
        "redis.example.com/server",
        "example.com/index",
    ] {
        let role = ContainerRole::of_container("main", image, [8080].into_iter());
        assert_eq!(role, None, "{image}");
    }
}

#[test]
fn port_of_a_server_counts_unless_the_container_is_a_helper() {
    struct Case {
        name: &'static str,
        image: &'static str,
        expected: ContainerRole,
    }
    let cases = [
        Case {
            name: "main",
            image: "example.com/custom",
            expected: ContainerRole::DataStore,
        },
        Case {
            name: "main",
            image: "edoburu/pgbouncer",
            expected: ContainerRole::Helper,
        },
        Case {
            name: "main",
            image: "example.com/cloud-sql-proxy:2",
            expected: ContainerRole::Helper,
        },
        Case {
            name: "main",
            image: "oliver006/redis_exporter",
            expected: ContainerRole::Helper,
        },
        Case {
            name: "main",
            image: "registry.k8s.io/ingress-nginx/controller",
            expected: ContainerRole::Helper,
        },
        Case {
            name: "sql-proxy",
            image: "example.com/custom",
            expected: ContainerRole::Helper,
        },
    ];
    for Case {
        name,
        image,
        expected,
    } in cases
    {
        let role = ContainerRole::of_container(name, image, [8080, 5432].into_iter());
        assert_eq!(role, Some(expected), "{name} {image}");
    }
}

#[test]
fn only_a_server_that_keeps_data_counts_after_an_unknown_container() {
    let volatile = Some(ContainerRole::VolatileStore);
    let store = Some(ContainerRole::DataStore);
    let helper = Some(ContainerRole::Helper);

    assert_eq!(data_store([store, None].into_iter()), store);
    assert_eq!(data_store([helper, store].into_iter()), store);
    assert_eq!(data_store([None, store].into_iter()), store);
    assert_eq!(data_store([volatile, store].into_iter()), store);
    assert_eq!(data_store([helper, volatile].into_iter()), volatile);
    assert_eq!(data_store([None, volatile].into_iter()), None);
    assert_eq!(data_store([helper].into_iter()), None);
}
