use super::*;

#[tokio::test(start_paused = true)]
async fn burst_is_immediate_and_rest_is_rate_limited() {
    let bucket = TokenBucket::new(10);
    let start = Instant::now();
    for _ in 0..20 {
        bucket.take().await;
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
    for _ in 0..10 {
        bucket.take().await;
    }
    let elapsed = start.elapsed();
    assert!((900..=1100).contains(&elapsed.as_millis()), "{elapsed:?}");
}
