use super::*;

#[test]
fn addresses_are_unique_and_freed_ones_are_reused_last() {
    let network = Network::new(7);
    let first = network.allocate().unwrap();
    assert_eq!(first, Ipv4Addr::new(10, 7, 1, 1));
    let second = network.allocate().unwrap();
    assert_ne!(first, second);
    network.release(first);
    assert_ne!(
        network.allocate().unwrap(),
        first,
        "an unused address must be allocated before a freed one"
    );
}

#[test]
fn every_address_is_allocated_before_allocation_fails() {
    let network = Network::new(7);
    let all: HashSet<Ipv4Addr> = (0..BLOCKS * HOSTS)
        .map(|_| network.allocate().unwrap())
        .collect();
    assert_eq!(all.len(), (BLOCKS * HOSTS) as usize);
    assert!(
        all.iter()
            .all(|address| address.octets()[2] > 0 && address.octets()[3] > 0)
    );
    assert!(network.allocate().is_err());
    network.release(Ipv4Addr::new(10, 7, 3, 3));
    assert_eq!(network.allocate().unwrap(), Ipv4Addr::new(10, 7, 3, 3));
}

#[test]
fn only_pod_addresses_resolve_to_loopback() {
    let network = Network::new(7);
    for (address, expected) in [
        ([10, 7, 1, 2], [127, 7, 1, 2]),
        ([10, 8, 1, 2], [10, 8, 1, 2]),
        ([127, 0, 0, 1], [127, 0, 0, 1]),
    ] {
        let resolved = network.resolve(Ipv4Addr::from(address), 8080);
        assert_eq!(resolved, SocketAddr::from((expected, 8080)));
    }
}

#[test]
fn port_in_use_on_all_addresses_is_remapped() {
    let taken = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
    let port = taken.local_addr().unwrap().port();
    let network = Network::new(251);
    let pod = network.allocate().unwrap();
    let listener = network.listen(pod, port).unwrap();
    let resolved = network.resolve(pod, port);
    assert_eq!(resolved, listener.local_addr().unwrap());
    assert_ne!(resolved.port(), port);
    network.release(pod);
    assert_eq!(
        network.resolve(pod, port).port(),
        port,
        "freeing an address must clear its remapped ports"
    );
}
