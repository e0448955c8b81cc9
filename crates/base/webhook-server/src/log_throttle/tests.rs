use super::*;

#[tokio::test(start_paused = true)]
async fn is_due_once_a_minute() {
    let throttle = LogThrottle::new();
    let mut due = Vec::new();
    for second in 0..130 {
        if throttle.is_due() {
            due.push(second);
        }
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    assert_eq!(due, [0, 60, 120]);
}
