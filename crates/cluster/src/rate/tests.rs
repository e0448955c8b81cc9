use super::*;

#[tokio::test(start_paused = true)]
async fn a_burst_passes_at_once_and_the_rest_at_the_rate() {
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
