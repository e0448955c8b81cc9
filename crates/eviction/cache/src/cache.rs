//! Compact caches of watched objects, for holds and hints, deletion costs, plans and certificates.


/// Number of listed objects to store before yielding the lock. A batch takes a fraction of an admission request's time.
const LIST_BATCH_SIZE: usize = 32;
