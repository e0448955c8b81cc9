use super::*;

#[test]
fn ids_and_lists_are_as_large_as_the_types_they_wrap() {
    assert_eq!(
        [size_of::<NodeId>(), size_of::<PodId>(), size_of::<PoolId>()],
        [size_of::<u32>(); 3]
    );
    assert_eq!(size_of::<IdVec<NodeId, u8>>(), size_of::<Vec<u8>>());
    assert_eq!(size_of::<IdBox<NodeId, u8>>(), size_of::<Box<[u8]>>());
}

#[test]
fn ids_are_positions_in_the_list() {
    let mut list: IdVec<PodId, char> = "abc".chars().collect();
    let ids: Vec<PodId> = list.ids().collect();
    list[ids[1]] = 'x';
    assert!(ids.is_sorted());
    assert_eq!(
        list.iter_enumerated().collect::<Vec<_>>(),
        [(ids[0], &'a'), (ids[1], &'x'), (ids[2], &'c')]
    );
    assert_eq!(list.position(|item| *item == 'c'), Some(ids[2]));
    assert_eq!(list.get(PodId::from_index(3)), None);
}
