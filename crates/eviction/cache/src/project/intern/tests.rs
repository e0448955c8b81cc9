use super::*;

#[test]
fn equal_values_are_shared_and_unused_values_are_purged() {
    let pool = InternSet::default();
    let one = pool.intern(&Arc::new(1));
    assert!(Arc::ptr_eq(&one, &pool.intern(&Arc::new(1))));
    for other in 2..=3 * MIN_PURGE_SIZE {
        pool.intern(&Arc::new(other));
    }
    assert!(pool.0.lock().values.len() <= MIN_PURGE_SIZE);
    assert!(Arc::ptr_eq(&one, &pool.intern(&Arc::new(1))));
}
