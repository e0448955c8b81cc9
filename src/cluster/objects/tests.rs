//! What the cache keeps, and what it takes for a change.
