//! Recognizes the servers that keep data, such as databases, brokers and caches.
//!
//! Two independent copies behind one Service split that data. The tables list well-known images and default ports, so a
//! container that they do not list can still keep data.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

/// The words that end the name of a server's image. Dex is often installed with its signing keys in memory.
#[rustfmt::skip]
const SERVERS: &[&str] = &[
    "activemq", "arangodb", "artemis", "cassandra", "chroma", "clickhouse", "cockroach",
    "cockroachdb", "couchbase", "couchdb", "database", "db", "dex", "dragonfly", "dynamodb",
    "elasticsearch", "emqx", "etcd", "garnet", "hazelcast", "influxdb", "kafka", "keydb", "mariadb",
    "meilisearch", "memcached", "milvus", "minio", "mongo", "mongodb", "mosquitto", "mssql",
    "mysql", "nats", "neo4j", "nsq", "opensearch", "percona", "pgvecto", "pgvector", "postgis",
    "postgres", "postgresql", "pulsar", "qdrant", "rabbitmq", "redis", "redpanda", "scylla",
    "seaweedfs", "solr", "spilo", "timescaledb", "typesense", "valkey", "weaviate", "zookeeper",
];

/// The servers that by default keep nothing that a client expects to survive a restart, and their ports.
const VOLATILE_SERVERS: [&str; 4] = ["dex", "memcached", "mosquitto", "nats"];
const VOLATILE_PORTS: [i32; 3] = [1883, 4222, 11211];

/// The words after a server's name that only specify an edition or a build, as in `redis-stack-server`.
#[rustfmt::skip]
const EDITIONS: &[&str] = &[
    "alpine", "ce", "classic", "cluster", "community", "debian", "ee", "enterprise", "fips", "galera",
    "ha", "local", "native", "oss", "photon", "repmgr", "rs", "sentinel", "server", "stack",
    "standalone", "streaming", "ubi", "ubuntu", "xtradb",
];

/// The words in the name of a program that accompanies a server, or forwards to it.
#[rustfmt::skip]
const HELPERS: &[&str] = &[
    "backup", "envoy", "exporter", "filebeat", "fluent", "fluentd", "haproxy", "ingress",
    "maxscale", "mcrouter", "metrics", "odyssey", "operator", "pgbouncer", "pgcat", "pgpool",
    "pooler", "promtail", "proxy", "proxysql", "proxyv2", "reloader", "router", "sidecar", "socat",
    "supavisor", "traefik", "tunnel", "twemproxy",
];

/// The default client ports of servers. Ports that other programs often use, such as 8080 and 9000, are omitted.
const PORTS: [i32; 20] = [
    1433,  // SQL Server
    1521,  // Oracle
    1883,  // MQTT
    2181,  // ZooKeeper
    2379,  // etcd
    3306,  // MySQL
    4222,  // NATS
    5432,  // PostgreSQL
    5672,  // AMQP
    5984,  // CouchDB
    6379,  // Redis
    6650,  // Pulsar
    7687,  // Neo4j
    9042,  // Cassandra
    9092,  // Kafka
    9200,  // Elasticsearch
    11211, // Memcached
    26257, // CockroachDB
    27017, // MongoDB
    61616, // ActiveMQ
];

/// What a container is known to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ContainerRole {
    DataStore,
    /// A data store that is expected to start empty, unless it has a data volume.
    VolatileStore,
    /// An exporter, a proxy or a sidecar. It can have a server's name or port, but keeps no data.
    Helper,
}

impl ContainerRole {
    /// Classifies a container. The image is the best evidence, because a container is often named after its chart.
    pub(crate) fn of_container(
        name: &str,
        image: &str,
        mut ports: impl Iterator<Item = i32>,
    ) -> Option<Self> {
        let (project, program) = project_and_program(image);
        if program == "victoria-metrics" {
            // Its name would make it an exporter.
            Some(Self::DataStore)
        } else if is_helper(program) {
            Some(Self::Helper)
        } else if let Some(server) = server(image) {
            Some(Self::store(VOLATILE_SERVERS.contains(&server)))
        } else if is_helper(project) || is_helper(name) {
            Some(Self::Helper)
        } else {
            let port = ports.find(|port| PORTS.contains(port))?;
            Some(Self::store(VOLATILE_PORTS.contains(&port)))
        }
    }

    fn store(is_volatile: bool) -> Self {
        if is_volatile {
            Self::VolatileStore
        } else {
            Self::DataStore
        }
    }
}

/// Returns the kind of data store that a pod with these containers is, if any. A server that keeps data counts in any
/// position, because an unknown sidecar can precede it. A volatile server does not count as an application's sidecar.
pub(crate) fn data_store(
    roles: impl Iterator<Item = Option<ContainerRole>>,
) -> Option<ContainerRole> {
    let mut roles = roles.filter(|role| *role != Some(ContainerRole::Helper));
    let first = roles.next()?;
    let durable = roles.find(|role| *role == Some(ContainerRole::DataStore));
    durable.unwrap_or(first)
}

/// Returns the last two parts of an image's name. Some programs have a generic name, such as `mssql/server` and
/// `ingress-nginx/controller`.
fn project_and_program(image: &str) -> (&str, &str) {
    let mut path = image.split('@').next().unwrap_or_default().rsplit('/');
    let program = path.next().and_then(|name| name.split(':').next());
    (path.next().unwrap_or_default(), program.unwrap_or_default())
}

fn is_helper(name: &str) -> bool {
    words(name).any(|word| HELPERS.contains(&word))
}

/// Returns the last word of an image's name, ignoring editions and versions, if it is a server. A server's name before
/// another word, as in `kafka-ui`, indicates a client.
pub(super) fn server(image: &str) -> Option<&str> {
    let (project, program) = project_and_program(image);
    let is_version = |word: &str| word.contains(|symbol: char| symbol.is_ascii_digit());
    for word in words(project).chain(words(program)).rev() {
        let without_version = word.trim_end_matches(|symbol: char| symbol.is_ascii_digit());
        if SERVERS.contains(&without_version) {
            return Some(without_version);
        }
        if !EDITIONS.contains(&word) && !is_version(word) {
            return None;
        }
    }
    None
}

pub(super) fn words(name: &str) -> impl DoubleEndedIterator<Item = &str> {
    name.split(['-', '_', '.', '/'])
}
