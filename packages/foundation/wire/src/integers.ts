/**
 * Converts 64-bit protobuf integers to and from JavaScript values. Revisions, counts, terms, indexes and TTLs are safe
 * integers, while cluster, member and lease IDs are bigints. A decoded field is a `Long`. An encoder accepts a `Long`
 * or a number, but never a bigint, for which protobufjs would silently write 0.
 */
import Long from 'long';
import { assert } from '@flotilla/base';

/** A 64-bit integer field as protobufjs decodes it. */
type WireInteger = Long | number | null | undefined;

const zero = Long.ZERO;

/**
 * Converts a decoded 64-bit field to a number. An absent field gives 0.
 * @throws AssertionFailure if the value is not a safe integer. Use {@link clampInteger} for untrusted values.
 */
export function toSafeInteger(value: WireInteger): number {
  if (value === null || value === undefined) return 0;
  const number = typeof value === 'number' ? value : value.toNumber();
  assert(Number.isSafeInteger(number), 'a 64-bit field exceeds the safe integers');
  return number;
}

/** Converts an untrusted 64-bit field to a number, clamping it to the range of safe integers. */
export function clampInteger(value: WireInteger): number {
  if (value === null || value === undefined) return 0;
  const number = typeof value === 'number' ? value : value.toNumber();
  return Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number.MAX_SAFE_INTEGER, number));
}

/**
 * Converts a decoded ID to a bigint, which is signed or unsigned according to the field's type. An absent field gives
 * 0n.
 */
export function toId(value: WireInteger): bigint {
  if (value === null || value === undefined) return 0n;
  return typeof value === 'number' ? BigInt(value) : value.toBigInt();
}

/** Converts an unsigned ID (of a cluster or member) to a `Long` for encoding. */
export function fromUnsignedId(id: bigint): Long {
  return id === 0n ? zero : Long.fromString(BigInt.asUintN(64, id).toString(16), true, 16);
}

/** Converts a signed ID (of a lease) to a `Long` for encoding. */
export function fromId(id: bigint): Long {
  return id === 0n ? zero : Long.fromBigInt(id);
}
