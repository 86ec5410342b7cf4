//! Parses Kubernetes quantities such as `100Gi`, `500m` and `1e3`, so that they can be compared.
//!
//! The format is defined in apimachinery's `api/resource/quantity.go`.

/// A quantity in nano-units, so that the smallest suffix, `n`, is a whole number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Quantity(i128);

const NANO: i128 = 1_000_000_000;

impl Quantity {
    /// Returns `None` if the quantity is invalid, negative or out of range.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix('+').unwrap_or(text);
        let end = text
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(text.len());
        let (number, suffix) = text.split_at(end);
        let (numerator, denominator) = scale(suffix)?;

        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') || fraction.len() > 9 {
            return None;
        }

        // Parse the number without its decimal point, and divide last to keep the precision.
        let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
        let decimal_divisor = 10_i128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        let nanos = digits.checked_mul(NANO)?.checked_mul(numerator)?;
        Some(Self(nanos / decimal_divisor / denominator))
    }

    /// Returns `true` if the quantity is positive but below 1Mi. For a size, that suggests a missing unit or `m` for `Mi`.
    pub(crate) fn is_tiny(self) -> bool {
        let one_mebibyte = NANO << 20;
        (1..one_mebibyte).contains(&self.0)
    }

    /// Returns the number of whole units, such as bytes, saturating at `u64::MAX`.
    pub(crate) fn whole_units(self) -> u64 {
        u64::try_from(self.0 / NANO).unwrap_or(u64::MAX)
    }

    pub(crate) fn is_zero(self) -> bool {
        self.0 == 0
    }
}

/// Returns the factor that a suffix stands for, as numerator and denominator.
fn scale(suffix: &str) -> Option<(i128, i128)> {
    Some(match suffix {
        "" => (1, 1),
        "n" => (1, NANO),
        "u" => (1, 1_000_000),
        "m" => (1, 1000),
        "k" => (1000, 1),
        "M" => (1_000_000, 1),
        "G" => (1_000_000_000, 1),
        "T" => (1_000_000_000_000, 1),
        "P" => (1_000_000_000_000_000, 1),
        "E" => (1_000_000_000_000_000_000, 1),
        "Ki" => (1 << 10, 1),
        "Mi" => (1 << 20, 1),
        "Gi" => (1 << 30, 1),
        "Ti" => (1 << 40, 1),
        "Pi" => (1 << 50, 1),
        "Ei" => (1 << 60, 1),
        _ => {
            let exponent: i32 = suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
            let power = 10_i128.checked_pow(exponent.unsigned_abs())?;
            if exponent < 0 { (1, power) } else { (power, 1) }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_compare_by_value_across_notations() {
        for (text, equivalent) in [
            ("1", "1000m"),
            ("1.5", "1500m"),
            ("1Gi", "1024Mi"),
            ("1G", "1000M"),
            ("1e3", "1k"),
            ("+2", "2"),
            (".5", "500m"),
            ("5.", "5"),
        ] {
            assert!(Quantity::parse(text).is_some(), "{text}");
            assert_eq!(
                Quantity::parse(text),
                Quantity::parse(equivalent),
                "{text} = {equivalent}"
            );
        }

        assert!(Quantity::parse("99Gi") < Quantity::parse("100Gi"));
        assert!(Quantity::parse("0").is_some_and(Quantity::is_zero));
    }

    #[test]
    fn parse_rejects_invalid_quantities() {
        for text in ["", "Gi", "100GB", "1 Gi", "-1", "1..2", "ten", "1e", "1e999", "."] {
            assert_eq!(Quantity::parse(text), None, "{text}");
        }
    }
}
