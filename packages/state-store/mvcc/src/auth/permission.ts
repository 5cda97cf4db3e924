/**
 * Defines a permission, which grants read or write access to a key or key range, and converts it to and from its
 * protobuf message.
 */
import { authpb } from '@flotilla/wire';
import { compareBytes, noBytes } from '../encoding/bytes.ts';

export interface Permission {
  readonly type: authpb.Permission.Type;
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

/**
 * Converts a protobuf message to a Permission. The bytes are copied, because a decoded message is a view into a log
 * entry or database row and would keep that whole buffer in memory.
 */
export function fromMessage({ permType, key, range_end }: authpb.Permission.$Properties): Permission {
  return {
    type: permType ?? authpb.Permission.Type.READ,
    key: new Uint8Array(key ?? noBytes),
    rangeEnd: new Uint8Array(range_end ?? noBytes),
  };
}

export function toMessage({ type, key, rangeEnd }: Permission): authpb.Permission.$Properties {
  return { permType: type, key, range_end: rangeEnd };
}

type Keys = Omit<Permission, 'type'>;

export function sameKeys(a: Keys, b: Keys): boolean {
  return compareBytes(a.key, b.key) === 0 && compareBytes(a.rangeEnd, b.rangeEnd) === 0;
}

/**
 * Returns true if the fields form a valid key range: a single key, a range that starts before it ends, or all keys from
 * `key` onward (a range_end of one zero byte).
 */
export function namesKeys({ key, rangeEnd }: Keys): boolean {
  if (key.length === 0) return false;
  if (rangeEnd.length === 0 || (rangeEnd.length === 1 && rangeEnd[0] === 0)) return true;
  return compareBytes(key, rangeEnd) < 0;
}
