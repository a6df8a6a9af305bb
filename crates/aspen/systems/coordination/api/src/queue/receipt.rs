//! Receipts: they prove which delivery of an item a consumer means.

use std::fmt;
use std::str::FromStr;

use aspen_api::{ApiError, ErrorCode, record};
use rand_core::{OsRng, RngCore};

record! {
    /// A number of 128 bits that only the receiver of a delivery knows.
    pub struct Secret {
        /// The upper half.
        pub high: u64,
        /// The lower half.
        pub low: u64,
    }

    /// Proves which delivery of an item a consumer means. As text it is `ID-HEX`.
    pub struct Receipt {
        /// The item.
        pub item_id: u64,
        /// The secret of the delivery.
        pub secret: Secret,
    }
}

impl Secret {
    /// The secret of items that were never delivered.
    pub const NONE: Self = Self { high: 0, low: 0 };

    /// Draws one from the system's random source.
    pub fn draw() -> Result<Self, ApiError> {
        let mut bytes = [0; 16];
        OsRng.try_fill_bytes(&mut bytes).map_err(|error| {
            let text = format!("the system's random source failed: {error}");
            ApiError::new(ErrorCode::InternalError, text)
        })?;
        let bits = u128::from_le_bytes(bytes);
        Ok(Self { high: (bits >> 64) as u64, low: bits as u64 })
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}{:016x}", self.item_id, self.secret.high, self.secret.low)
    }
}

impl FromStr for Receipt {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let parse = || {
            let (id, secret) = text.split_once('-')?;
            let (high, low) = secret.split_at_checked(16)?;
            let half = |text| u64::from_str_radix(text, 16).ok();
            let secret = Secret { high: half(high)?, low: half(low).filter(|_| low.len() == 16)? };
            Some(Self { item_id: id.parse().ok()?, secret })
        };
        parse().ok_or_else(|| {
            let text = "this is no receipt; use the text that the delivery came with";
            ApiError::new(ErrorCode::InvalidRequest, text)
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn receipts_survive_being_text() {
        let receipt = Receipt { item_id: 12, secret: Secret { high: 7, low: u64::MAX } };
        let text = receipt.to_string();
        assert_eq!(text, "12-0000000000000007ffffffffffffffff");
        assert_eq!(text.parse::<Receipt>().unwrap(), receipt);
        for bad in [
            "",
            "12",
            "12-",
            "12-7",
            "x-0000000000000007ffffffffffffffff",
            "12-000000000000000äfffff",
        ] {
            assert_eq!(
                bad.parse::<Receipt>().unwrap_err().code,
                ErrorCode::InvalidRequest,
                "{bad}"
            );
        }
    }
}
