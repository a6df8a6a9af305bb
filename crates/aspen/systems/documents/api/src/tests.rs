//! The bytes of requests and the texts of ids, which never change.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aspen_api::Request;

use crate::limits::{MAX_IMPORT_BYTES, MAX_PIECES};
use crate::*;

fn pin<R: Request>(index: u16, request: R, bytes: &[&[u8]]) {
    assert_eq!(
        (R::NUMBER.index(), request.to_bytes()),
        (index, bytes.concat().into()),
        "{}",
        R::NAME
    );
}

fn import(bytes: Vec<u8>) -> ImportDocument {
    let id = Some(DocumentId([7; 16]));
    let staged = Some(Staged { upload: 3, pieces: 4 });
    ImportDocument {
        name: "a".into(),
        id,
        if_absent: IfAbsent::Restore,
        staged,
        bytes: bytes.into(),
    }
}

#[test]
fn requests_are_pinned() {
    let name = || "a".to_owned();
    let id = ChangeId([7; 32]);
    pin(0, CreateDocument { name: name(), json: "{}".into() }, &[b"\x01a\x02{}"]);
    pin(
        1,
        ShowDocument { name: name(), known_heads: vec![id], wait_ms: 5 },
        &[b"\x01a\x01", &id.0, b"\x05"],
    );
    pin(2, GetDocument { name: name(), path: "p".into(), at: vec![] }, &[b"\x01a\x01p\0"]);
    let edit = EditDocument {
        name: name(),
        path: "p".into(),
        json: Some("j".into()),
        message: "m".into(),
    };
    pin(3, edit, &[b"\x01a\x01p\x01\x01j\x01m"]);
    pin(4, ListDocuments { prefix: name(), after: None }, &[b"\x01a\0"]);
    pin(5, GetDocumentHistory { name: name(), before: Some(id) }, &[b"\x01a\x01", &id.0]);
    pin(6, RemoveDocument { name: name() }, &[b"\x01a"]);
    let from = Some(ExportCursor { digest: "d".into(), offset: 5 });
    pin(7, ExportDocument { name: name(), from }, &[b"\x01a\x01\x01d\x05"]);
    pin(8, import(vec![9]), &[b"\x01a\x01", &[7; 16], &[2, 1, 3, 4, 1, 9]]);
    pin(
        9,
        StageDocument { name: name(), upload: 3, index: 4, bytes: "b".into() },
        &[b"\x01a\x03\x04\x01b"],
    );
    pin(10, FindDocumentVersion { name: name(), at_ms: 5 }, &[b"\x01a\x05"]);
    pin(11, RestoreDocument { name: name(), at: vec![id] }, &[b"\x01a\x01", &id.0]);
    pin(12, CompactDocument { name: name(), at: vec![] }, &[b"\x01a\0"]);
    pin(13, FindDocument { id: DocumentId([7; 16]) }, &[&[7; 16]]);
}

#[test]
fn the_largest_import_fits_into_its_pieces() {
    assert_eq!(import(vec![0; MAX_IMPORT_BYTES]).split(1).unwrap().len(), MAX_PIECES);
    assert!(import(vec![0; MAX_IMPORT_BYTES + 1]).split(1).is_err());
}

#[test]
fn urls_are_those_of_automerge_repo() {
    let url = "automerge:4NMNnkMhL8jXrdJ9jamS58PAVdXu";
    assert_eq!(url.parse::<DocumentId>().unwrap().url(), url);
    for wrong in ["", "notes", &url.replace('4', "3"), &url.repeat(2)] {
        assert!(wrong.parse::<DocumentId>().is_err(), "{wrong}");
    }
}
