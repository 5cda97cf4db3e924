/**
 * Validates the `client-api-version` metadata, in which etcd clients report their version. Any valid UTF-8 value is
 * accepted.
 */
import { isUtf8 } from 'node:buffer';
import { toRpcError } from '@flotilla/mvcc';
import type { CallContext } from '@flotilla/wire';

export const clientVersionKey = 'client-api-version';

/** Rejects a call whose `client-api-version` metadata is not valid UTF-8. */
export function checkClientVersion(context: CallContext): void {
  const version = context.metadata(clientVersionKey);
  // Metadata is decoded as Latin-1, one character per byte. The ASCII test is a fast path for the common case.
  if (version === undefined || /^[\x20-\x7e]*$/.test(version) || isUtf8(Buffer.from(version, 'latin1'))) return;
  throw toRpcError('invalidClientApiVersion');
}
