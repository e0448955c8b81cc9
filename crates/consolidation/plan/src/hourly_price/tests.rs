use super::*;

#[test]
fn rounds_like_the_formatter_including_ties() {
    // Cloud prices often have five decimal places, so every tenth one is close to a tie.
    for hundred_thousandths in 0..20_000 {
        let amount = f64::from(hundred_thousandths) / 100_000.0;
        for amount in [amount, amount * 0.4, amount + 17.0] {
            assert_eq!(
                HourlyPrice::new(amount).to_string(),
                format!("{amount:.4}"),
                "{amount}"
            );
        }
    }
}

#[test]
fn zero_has_no_sign() {
    for amount in [-0.0, -0.000_01, std::iter::empty::<f64>().sum()] {
        assert_eq!(HourlyPrice::new(amount).to_string(), "0.0000");
    }
}

#[test]
fn totals_are_computed_from_rounded_amounts() {
    let total: HourlyPrice = [0.100_04; 3].into_iter().map(HourlyPrice::new).sum();
    assert_eq!(total, HourlyPrice::new(0.3));
    assert_eq!(
        total.saturating_sub(HourlyPrice::new(0.1)),
        HourlyPrice::new(0.2)
    );
    assert_eq!(
        total.saturating_sub(HourlyPrice::new(1.0)),
        HourlyPrice::default()
    );
}
