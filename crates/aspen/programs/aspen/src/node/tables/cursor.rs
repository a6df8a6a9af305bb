//! The pagination cursor, which says where the next page of a table begins.
//!
//! Invariant: a cursor reveals nothing. A page may end at a row that its caller may not read, so the cursor is
//! padded and encrypted with XChaCha20-Poly1305. The key is a row, so that the next leader can continue.

use aspen_api::codec::Wire;
use aspen_api::limits::MAX_CONTINUATION_TOKEN_BYTES;
use aspen_api::{ApiError, ErrorCode, KeyRange, Revision, record};
use aspen_part::Site;
use aspen_table::limits::MAX_CURSOR_BYTES;
use aspen_table::{Only, Table, Transactor};
use bytes::Bytes;
use chacha20poly1305::{AeadInPlace, KeyInit, Tag, XChaCha20Poly1305, XNonce};

use crate::node::identity::random;

/// 32 random bytes, written with the first cursor.
pub(super) const CURSOR_KEY: Table<Only, Bytes> =
    Table::raw("table_cursor_key", "_sys:table-cursor-key");

const NONCE_BYTES: usize = 24;
const TAG_BYTES: usize = 16;
const PADDED_BYTES: usize = MAX_CURSOR_BYTES - NONCE_BYTES - TAG_BYTES;

record! {
    /// A position in a scan of the store.
    pub struct Cursor {
        /// The revision of all pages; absent before the first page of the newest rows.
        pub revision: Option<Revision>,
        /// The store's token for its page.
        pub token: Option<Bytes> [MAX_CONTINUATION_TOKEN_BYTES],
        /// Entries of that page that were examined already.
        pub skip: u32,
    }
}

async fn cipher(site: &Site) -> Result<XChaCha20Poly1305, ApiError> {
    // Not the site's transactor: tables must be readable while the disks are almost full.
    let transactor = Transactor::new(site.store.clone());
    let key = transactor.run(|txn| async move {
        if let Some(key) = txn.get(&CURSOR_KEY, &Only).await? {
            return Ok::<_, ApiError>(key);
        }
        let key = Bytes::copy_from_slice(&random());
        txn.set(&CURSOR_KEY, &Only, &key);
        Ok(key)
    });
    XChaCha20Poly1305::new_from_slice(&key.await?).map_err(|_| {
        let text = "the key of cursors is damaged: delete the key _sys:table-cursor-key";
        ApiError::new(ErrorCode::InternalError, text)
    })
}

impl Cursor {
    /// The cursor for a caller. It is valid for this range alone.
    pub(super) async fn seal(&self, site: &Site, range: &KeyRange) -> Result<Bytes, ApiError> {
        let nonce = &random()[..NONCE_BYTES];
        let mut text = self.to_bytes().to_vec();
        text.resize(PADDED_BYTES, 0);
        let cipher = cipher(site).await?;
        let tag =
            cipher.encrypt_in_place_detached(XNonce::from_slice(nonce), range.start(), &mut text);
        let tag = tag.expect("a cursor is far shorter than the cipher's limit");
        Ok([nonce, &text[..], &tag[..]].concat().into())
    }

    /// `INVALID_TOKEN` unless this cluster has sealed the cursor for this range.
    pub(super) async fn open(
        site: &Site,
        range: &KeyRange,
        sealed: &[u8],
    ) -> Result<Self, ApiError> {
        let invalid = || {
            let text = "the cursor is damaged or belongs to other rows: begin with the first page";
            ApiError::new(ErrorCode::InvalidToken, text)
        };
        if sealed.len() != MAX_CURSOR_BYTES {
            return Err(invalid());
        }
        let (nonce, rest) = sealed.split_at(NONCE_BYTES);
        let (text, tag) = rest.split_at(PADDED_BYTES);
        let nonce = XNonce::from_slice(nonce);
        let tag = Tag::from_slice(tag);
        let mut text = text.to_vec();
        let opened =
            cipher(site).await?.decrypt_in_place_detached(nonce, range.start(), &mut text, tag);
        opened.ok().and_then(|()| Self::from_newer(text.into()).ok()).ok_or_else(invalid)
    }
}
