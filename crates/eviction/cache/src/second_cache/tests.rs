use std::sync::Arc;

use super::*;

/// A sink that records its calls.
#[derive(Clone, Default)]
struct Log(Arc<parking_lot::Mutex<Vec<String>>>);

impl Sink<u8> for Log {
    fn replace(&mut self, objects: Vec<u8>) {
        self.0.lock().push(format!("all {objects:?}"));
    }

    fn apply(&mut self, object: u8) {
        self.0.lock().push(format!("put {object}"));
    }

    fn delete(&mut self, object: u8) {
        self.0.lock().push(format!("take {object}"));
    }
}

#[test]
fn tee_sink_feeds_each_cache_its_own_objects() {
    let (first, second) = (Log::default(), Log::default());
    let mut tee = TeeSink(first.clone(), Some(second.clone()));
    let objects: [(Option<u8>, Option<u8>); 4] = [
        (Some(1), Some(11)),
        (Some(2), None),
        (None, Some(12)),
        (None, None),
    ];
    tee.replace(objects.to_vec());
    for object in objects {
        tee.apply(object);
    }
    for object in objects {
        tee.delete(object);
    }
    tee.replace(vec![(None, Some(13))]);
    assert_eq!(
        *first.0.lock(),
        ["all [1, 2]", "put 1", "put 2", "take 1", "take 2", "all []"]
    );
    assert_eq!(
        *second.0.lock(),
        [
            "all [11, 12]",
            "put 11",
            "put 12",
            "take 11",
            "take 12",
            "all [13]"
        ]
    );
}
