/**
 * Declares the arguments and results of the key-value calls as plain objects, without protobuf types. Keys and values
 * are bytes; wherever bytes are accepted, a string is encoded as UTF-8. Revisions, counts and versions are safe
 * integers, and lease ids are bigints. Bytes in responses are views into the received message, so copy any that you
 * keep for long.
 */

/** Bytes, or a string that is encoded as UTF-8. */
export type BytesLike = Uint8Array | string;

/** Per-call timeout and cancellation. */
export interface CallLimits {
  readonly signal?: AbortSignal;
  /** Timeout of the whole call including retries, in milliseconds. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number;
  /** Declares that a write is harmless if it is applied twice or late, so that it is retried like a read. */
  readonly isRepeatable?: boolean;
}

/** Identifies the member that produced a response, and its state at the time. */
export interface ResponseHeader {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** The store's revision when the response was produced. */
  readonly revision: number;
  readonly raftTerm: number;
}

export interface KeyValue {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly createRevision: number;
  readonly modRevision: number;
  /** The key's version: 1 when the key is created, and incremented by each put. */
  readonly version: number;
  /** The attached lease; 0n if none. */
  readonly lease: bigint;
}

/** One key, or the half-open range `[key, rangeEnd)`; see `prefixEnd` and `fromKeyEnd`. */
export interface KeyRange {
  readonly key: BytesLike;
  readonly rangeEnd?: BytesLike;
}

export type SortOrder = 'none' | 'ascend' | 'descend';
export type SortTarget = 'key' | 'version' | 'create' | 'mod' | 'value';

export interface RangeRequest extends KeyRange {
  /** Maximum number of keys to return; 0 or absent: no limit. */
  readonly limit?: number;
  /** Read at this revision; 0 or absent: the latest. */
  readonly revision?: number;
  /** Serve from the member's local state without a quorum round; the result may be stale. */
  readonly serializable?: boolean;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly sortOrder?: SortOrder;
  readonly sortTarget?: SortTarget;
  readonly minModRevision?: number;
  readonly maxModRevision?: number;
  readonly minCreateRevision?: number;
  readonly maxCreateRevision?: number;
}

export interface RangeResponse {
  readonly header: ResponseHeader;
  readonly kvs: readonly KeyValue[];
  /** Whether the limit truncated the result. */
  readonly more: boolean;
  /** Number of keys in the range, regardless of the limit. */
  readonly count: number;
}

export interface PutRequest {
  readonly key: BytesLike;
  readonly value?: BytesLike;
  /** The lease to attach the key to; 0n or absent: none. */
  readonly lease?: bigint;
  /** Return the previous key-value pair. */
  readonly prevKv?: boolean;
  /** Keep the current value; the key must exist. */
  readonly ignoreValue?: boolean;
  /** Keep the current lease; the key must exist. */
  readonly ignoreLease?: boolean;
}

export interface PutResponse {
  readonly header: ResponseHeader;
  readonly prevKv: KeyValue | undefined;
}

export interface DeleteRangeRequest extends KeyRange {
  readonly prevKv?: boolean;
}

export interface DeleteRangeResponse {
  readonly header: ResponseHeader;
  readonly deleted: number;
  readonly prevKvs: readonly KeyValue[];
}

export type CompareResult = 'equal' | 'notEqual' | 'greater' | 'less';

/** A condition of a transaction. With `rangeEnd`, the condition must be true for every key in the range. */
export type Compare = KeyRange & { readonly result: CompareResult } & (
    | { readonly target: 'version' | 'createRevision' | 'modRevision'; readonly operand: number }
    | { readonly target: 'value'; readonly operand: BytesLike }
    | { readonly target: 'lease'; readonly operand: bigint }
  );

export type Operation =
  | ({ readonly type: 'range' } & RangeRequest)
  | ({ readonly type: 'put' } & PutRequest)
  | ({ readonly type: 'deleteRange' } & DeleteRangeRequest)
  | ({ readonly type: 'txn' } & TxnRequest);

export interface TxnRequest {
  /** The conditions. `success` runs if all of them are true, or if there are none; otherwise `failure` runs. */
  readonly compare?: readonly Compare[];
  readonly success?: readonly Operation[];
  readonly failure?: readonly Operation[];
}

/** The response to one operation of a transaction; its header carries only the revision. */
export type OperationResponse =
  | ({ readonly type: 'range' } & RangeResponse)
  | ({ readonly type: 'put' } & PutResponse)
  | ({ readonly type: 'deleteRange' } & DeleteRangeResponse)
  | ({ readonly type: 'txn' } & TxnResponse);

export interface TxnResponse {
  readonly header: ResponseHeader;
  /** Whether all compares succeeded. */
  readonly succeeded: boolean;
  readonly responses: readonly OperationResponse[];
}

export interface CompactRequest {
  /** The revision to compact to. Key versions that were superseded before it are dropped. */
  readonly revision: number;
  /** Respond only after the space has been reclaimed. */
  readonly physical?: boolean;
}

export interface CompactResponse {
  readonly header: ResponseHeader;
}

export interface Kv {
  range(request: RangeRequest, limits?: CallLimits): Promise<RangeResponse>;
  put(request: PutRequest, limits?: CallLimits): Promise<PutResponse>;
  deleteRange(request: DeleteRangeRequest, limits?: CallLimits): Promise<DeleteRangeResponse>;
  txn(request: TxnRequest, limits?: CallLimits): Promise<TxnResponse>;
  compact(request: CompactRequest, limits?: CallLimits): Promise<CompactResponse>;
}
