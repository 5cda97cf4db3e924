/**
 * Hand-written encoding and decoding of the few etcd protobuf messages that the load generators use. This lets the
 * generators patch keys into pre-encoded bytes and parse only as much of a response as they need to verify it. "Frame"
 * here means a gRPC frame: a compression flag, a length and the message.
 */

const varintOf = (value: number): readonly number[] => {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes.push((rest % 0x80) | 0x80);
  return [...bytes, rest];
};

function bytesField(field: number, bytes: Buffer): Buffer {
  return Buffer.concat([Buffer.from([...varintOf(field * 8 + 2), ...varintOf(bytes.length)]), bytes]);
}

function varintField(field: number, value: number): Buffer {
  return Buffer.from([...varintOf(field * 8), ...varintOf(value)]);
}

/** Concatenates the parts and wraps them in an uncompressed gRPC frame. */
function framed(...parts: readonly Buffer[]): Buffer {
  const message = Buffer.concat(parts);
  const head = Buffer.alloc(5);
  head.writeUInt32BE(message.length, 1);
  return Buffer.concat([head, message]);
}

export const paths = {
  range: '/etcdserverpb.KV/Range',
  put: '/etcdserverpb.KV/Put',
  txn: '/etcdserverpb.KV/Txn',
  watch: '/etcdserverpb.Watch/Watch',
  keepAlive: '/etcdserverpb.Lease/LeaseKeepAlive',
  lock: '/v3lockpb.Lock/Lock',
  unlock: '/v3lockpb.Lock/Unlock',
  compact: '/etcdserverpb.KV/Compact',
  status: '/etcdserverpb.Maintenance/Status',
  hashKv: '/etcdserverpb.Maintenance/HashKV',
  snapshot: '/etcdserverpb.Maintenance/Snapshot',
} as const;

export interface Pair {
  readonly key: string;
  readonly value: Buffer;
}

function putOf({ key, value }: Pair): Buffer {
  return Buffer.concat([bytesField(1, Buffer.from(key)), bytesField(2, value)]);
}

export function putFrame(pair: Pair): Buffer {
  return framed(putOf(pair));
}

export interface RangeOf {
  readonly key: string;
  readonly rangeEnd?: string;
  readonly revision?: number;
  readonly serializable?: boolean;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
}

export function rangeFrame({ key, rangeEnd, revision, ...flags }: RangeOf): Buffer {
  return framed(
    bytesField(1, Buffer.from(key)),
    ...(rangeEnd === undefined ? [] : [bytesField(2, Buffer.from(rangeEnd))]),
    ...(revision === undefined ? [] : [varintField(4, revision)]),
    ...(flags.serializable === true ? [varintField(7, 1)] : []),
    ...(flags.keysOnly === true ? [varintField(8, 1)] : []),
    ...(flags.countOnly === true ? [varintField(9, 1)] : []),
  );
}

/**
 * Encodes a physical compaction request. The server responds only after the compacted revisions have been removed from
 * disk.
 */
export function compactFrame(revision: number): Buffer {
  return framed(varintField(1, revision), varintField(2, 1));
}

/** Encodes a transaction that puts the key only if it already exists, that is, if its create revision is above 0. */
export function putExistingFrame(pair: Pair): Buffer {
  const [greater, createRevision] = [1, 1];
  const compare = [varintField(1, greater), varintField(2, createRevision), bytesField(3, Buffer.from(pair.key))];
  const requestPut = bytesField(2, putOf(pair));
  return framed(bytesField(1, Buffer.concat([...compare, varintField(5, 0)])), bytesField(2, requestPut));
}

/** Encodes a transaction that puts all the key-value pairs unconditionally. */
export function putAllFrame(pairs: readonly Pair[]): Buffer {
  return framed(...pairs.map((pair) => bytesField(2, bytesField(2, putOf(pair)))));
}

/** Encodes a request to watch the key range `[key, rangeEnd)` from the current revision. */
export function watchFrame(key: string, rangeEnd: string): Buffer {
  return framed(bytesField(1, Buffer.concat([bytesField(1, Buffer.from(key)), bytesField(2, Buffer.from(rangeEnd))])));
}

function leaseField(field: number, lease: bigint): Buffer {
  const bytes = [field * 8];
  let rest = BigInt.asUintN(64, lease);
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return Buffer.from([...bytes, Number(rest)]);
}

export function keepAliveFrame(lease: bigint): Buffer {
  return framed(leaseField(1, lease));
}

export function lockFrame(name: string, lease: bigint): Buffer {
  return framed(bytesField(1, Buffer.from(name)), leaseField(2, lease));
}

export function unlockFrame(key: Buffer): Buffer {
  return framed(bytesField(1, key));
}

/** Returns each offset at which the frame holds the key. */
export function findKeyOffsets(frame: Buffer, key: string): readonly number[] {
  const offsets: number[] = [];
  for (let at = frame.indexOf(key); at >= 0; at = frame.indexOf(key, at + 1)) offsets.push(at);
  return offsets;
}

/**
 * Reads the fields of a protobuf message sequentially. Varints above 2^53 lose their lowest bits, which is acceptable
 * because such values are IDs that are only compared for equality.
 */
export class FieldReader {
  field = 0;
  /** The value of the current field, if it is a varint. */
  value = 0;
  /**
   * The start offset of the current field, if it is length-delimited. Its bytes are at `[start, end)` in the buffer.
   */
  start = 0;
  end = 0;

  #bytes: Buffer = Buffer.alloc(0);
  #at = 0;
  #limit = 0;

  reset(bytes: Buffer, from: number, to: number): this {
    this.#bytes = bytes;
    this.#at = from;
    this.#limit = to;
    return this;
  }

  /**
   * Advances to the next field of the message.
   * @returns false if there are no more fields
   */
  next(): boolean {
    if (this.#at >= this.#limit) return false;
    const tag = this.#varint();
    this.field = tag >>> 3;
    const type = tag & 7;
    if (type === 0) this.value = this.#varint();
    else if (type === 2) {
      const length = this.#varint();
      this.start = this.#at;
      this.end = this.#at += length;
    } else throw new Error(`unsupported protobuf wire type ${type}`);
    return true;
  }

  #varint(): number {
    let value = 0;
    let scale = 1;
    for (;;) {
      const byte = this.#bytes[this.#at++] ?? 0;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
      scale *= 0x80;
    }
  }
}

const outer = new FieldReader();

/** Encodes a request message with no fields set. */
export function emptyFrame(): Buffer {
  return framed();
}

/** Returns true if an encoded etcd StatusResponse has a nonzero leader ID. */
export function hasLeader(status: Buffer): boolean {
  outer.reset(status, 0, status.length);
  while (outer.next()) if (outer.field === 4) return outer.value !== 0;
  return false;
}
