use std::cell::Cell;

use futures::future::join_all;

use super::*;

#[tokio::test]
async fn response_is_shared_but_failure_is_not() {
    for (failures, expected) in [
        (0, [Some(0), Some(0), Some(0)]),
        (1, [None, Some(1), Some(2)]),
    ] {
        let requests = Cell::new(0);
        let request = || async {
            let number = requests.replace(requests.get() + 1);
            tokio::task::yield_now().await;
            if number < failures {
                Err(kube::Error::Service("refused".into()))
            } else {
                Ok(number)
            }
        };
        let shared = Shared::new();
        let results = join_all((0..3).map(|_| async { share(&shared, request).await.ok() })).await;
        assert_eq!(results, expected);
    }
}
