use super::*;

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(future)
}

#[test]
fn waits_until_it_holds() {
    let mut calls = 0;
    let value = block_on(eventually("three", Duration::from_secs(1), async || {
        calls += 1;
        anyhow::ensure!(calls >= 3, "only {calls}");
        Ok(calls)
    }));
    assert_eq!(value.unwrap(), 3);
}

#[test]
fn timeout_reports_the_condition_and_the_last_reason() {
    let never: anyhow::Result<()> =
        block_on(eventually("rain", Duration::from_secs(1), async || {
            anyhow::bail!("the sky is blue")
        }));
    assert_eq!(
        format!("{:#}", never.unwrap_err()),
        "timed out after 1s waiting for: rain: the sky is blue"
    );
}

#[test]
fn hanging_check_does_not_outlast_the_deadline() {
    let mut first = true;
    let never: anyhow::Result<()> =
        block_on(eventually("rain", Duration::from_secs(1), async || {
            if std::mem::take(&mut first) {
                anyhow::bail!("the sky is blue");
            }
            std::future::pending().await
        }));
    assert_eq!(
        format!("{:#}", never.unwrap_err()),
        "timed out after 1s waiting for: rain: the sky is blue"
    );
}

#[test]
fn throughout_reports_when_the_condition_fails() {
    let mut remaining = 5;
    let result = block_on(throughout(
        "the light",
        Duration::from_secs(10),
        async || {
            remaining -= 1;
            anyhow::ensure!(remaining > 0, "the bulb broke");
            Ok(())
        },
    ));
    assert_eq!(
        format!("{:#}", result.unwrap_err()),
        "no longer true after 0.2 s: the light: the bulb broke"
    );
    block_on(throughout("the sun", Duration::from_secs(10), async || {
        Ok(())
    }))
    .unwrap();
}

#[test]
fn throughout_checks_again_after_a_check_that_outlasts_the_period() {
    let mut is_first = true;
    let result = block_on(throughout(
        "the light",
        Duration::from_secs(1),
        async || {
            anyhow::ensure!(std::mem::take(&mut is_first), "the bulb broke");
            tokio::time::sleep(Duration::from_secs(2)).await;
            Ok(())
        },
    ));
    assert!(result.is_err());
}
