//! Formats numbers, sizes and ages for people.

use std::fmt::{self, Display, Formatter, Write};

/// A whole number with commas, such as 12,345.
#[derive(Clone, Copy, Debug)]
pub struct Number(pub u64);

impl Display for Number {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let digits = self.0.to_string();
        for (at, digit) in digits.chars().enumerate() {
            if at > 0 && (digits.len() - at).is_multiple_of(3) {
                f.write_char(',')?;
            }
            f.write_char(digit)?;
        }
        Ok(())
    }
}

/// Bytes with a unit, such as 1.5 GiB.
pub fn size(bytes: u64) -> String {
    let mut value = bytes as f64;
    for unit in ["bytes", "KiB", "MiB", "GiB", "TiB"] {
        if value < 1024.0 {
            let digits = usize::from(value < 10.0 && unit != "bytes");
            return format!("{value:.digits$} {unit}");
        }
        value /= 1024.0;
    }
    format!("{value:.0} PiB")
}

/// Seconds with a unit, such as 12 min.
pub fn age(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_units_that_people_read() {
        assert_eq!(
            [0, 1023, 1536, 20 << 30].map(size),
            ["0 bytes", "1023 bytes", "1.5 KiB", "20 GiB"]
        );
        assert_eq!(
            [5, 119, 120, 7_200, 172_800].map(age),
            ["5 s", "119 s", "2 min", "2 h", "2 days"]
        );
        assert_eq!(
            [999, 1_000, 1_234_567].map(|n| Number(n).to_string()),
            ["999", "1,000", "1,234,567"]
        );
    }
}
