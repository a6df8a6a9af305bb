//! Messages of the etcd service `KV`.

use super::ResponseHeader;

enumeration! {
    /// How a range is sorted.
    SortOrder {
        None "NONE" = 0,
        Ascend "ASCEND" = 1,
        Descend "DESCEND" = 2,
    }
}

enumeration! {
    /// By which field a range is sorted.
    SortTarget {
        Key "KEY" = 0,
        Version "VERSION" = 1,
        Create "CREATE" = 2,
        Mod "MOD" = 3,
        Value "VALUE" = 4,
    }
}

enumeration! {
    /// How a comparison relates the key's side to the request's side.
    CompareResult {
        Equal "EQUAL" = 0,
        Greater "GREATER" = 1,
        Less "LESS" = 2,
        NotEqual "NOT_EQUAL" = 3,
    }
}

enumeration! {
    /// Which field a comparison reads.
    CompareTarget {
        Version "VERSION" = 0,
        Create "CREATE" = 1,
        Mod "MOD" = 2,
        Value "VALUE" = 3,
        Lease "LEASE" = 4,
    }
}

messages! {
    /// A key with its value and revisions.
    KeyValue {
        key: bytes = 1;
        create_revision: int64 = 2;
        mod_revision: int64 = 3;
        version: int64 = 4;
        value: bytes = 5;
        lease: int64 = 6;
    }

    /// Reads a key or a range.
    RangeRequest {
        key: bytes = 1;
        range_end: bytes = 2 | "rangeEnd";
        limit: int64 = 3;
        revision: int64 = 4;
        sort_order: number_of("SortOrder") = 5 | "sortOrder";
        sort_target: number_of("SortTarget") = 6 | "sortTarget";
        serializable: bool = 7;
        keys_only: bool = 8 | "keysOnly";
        count_only: bool = 9 | "countOnly";
        min_mod_revision: int64 = 10 | "minModRevision";
        max_mod_revision: int64 = 11 | "maxModRevision";
        min_create_revision: int64 = 12 | "minCreateRevision";
        max_create_revision: int64 = 13 | "maxCreateRevision";
    }

    /// The answer to [`RangeRequest`].
    RangeResponse {
        header: one<ResponseHeader> = 1;
        kvs: many<KeyValue> = 2;
        more: bool = 3;
        count: int64 = 4;
    }

    /// Sets a key.
    PutRequest {
        key: bytes = 1;
        value: bytes = 2;
        lease: int64 = 3;
        prev_kv: bool = 4 | "prevKv";
        ignore_value: bool = 5 | "ignoreValue";
        ignore_lease: bool = 6 | "ignoreLease";
    }

    /// The answer to [`PutRequest`].
    PutResponse {
        header: one<ResponseHeader> = 1;
        prev_kv: one<KeyValue> = 2;
    }

    /// Deletes a key or a range.
    DeleteRangeRequest {
        key: bytes = 1;
        range_end: bytes = 2 | "rangeEnd";
        prev_kv: bool = 3 | "prevKv";
    }

    /// The answer to [`DeleteRangeRequest`].
    DeleteRangeResponse {
        header: one<ResponseHeader> = 1;
        deleted: int64 = 2;
        prev_kvs: many<KeyValue> = 3;
    }

    /// An operation of a transaction: one of the fields.
    RequestOp {
        request_range: one<RangeRequest> = 1 | "requestRange";
        request_put: one<PutRequest> = 2 | "requestPut";
        request_delete_range: one<DeleteRangeRequest> = 3 | "requestDeleteRange";
        request_txn: one<TxnRequest> = 4 | "requestTxn";
    }

    /// The answer to a [`RequestOp`]: one of the fields.
    ResponseOp {
        response_range: one<RangeResponse> = 1;
        response_put: one<PutResponse> = 2;
        response_delete_range: one<DeleteRangeResponse> = 3;
        response_txn: one<TxnResponse> = 4;
    }

    /// A comparison of a transaction, with one of the fields from `version` to `lease`.
    Compare {
        result: number_of("CompareResult") = 1;
        target: number_of("CompareTarget") = 2;
        key: bytes = 3;
        version: maybe_int64 = 4;
        create_revision: maybe_int64 = 5 | "createRevision";
        mod_revision: maybe_int64 = 6 | "modRevision";
        value: maybe_bytes = 7;
        lease: maybe_int64 = 8;
        range_end: bytes = 64 | "rangeEnd";
    }

    /// Runs `success` if all comparisons hold, else `failure`.
    TxnRequest {
        compare: many<Compare> = 1;
        success: many<RequestOp> = 2;
        failure: many<RequestOp> = 3;
    }

    /// The answer to [`TxnRequest`].
    TxnResponse {
        header: one<ResponseHeader> = 1;
        succeeded: bool = 2;
        responses: many<ResponseOp> = 3;
    }

    /// Deletes the history before a revision.
    CompactionRequest {
        revision: int64 = 1;
        physical: bool = 2;
    }
}
