/** Defines the type of a stored value after decryption, and the check for values that could not be decrypted. */
import { OperatingError } from '@flotilla/base';
import type { KeyValue } from '@flotilla/store-client';

export interface DecryptedKeyValue extends KeyValue {
  /**
   * True if a write would now use a different encryption provider or key. Even a no-op update then rewrites the value.
   */
  readonly isOutdated?: boolean;
}

const encryptedPrefix = Buffer.from('k8s:enc:');

/**
 * A marker that replaces a plaintext value when the configuration has no `identity` provider, so that `checkDecrypted`
 * rejects the value.
 */
export const unexpectedPlaintext = Buffer.from('k8s:enc:none');

export function isEncrypted(value: Uint8Array): boolean {
  return encryptedPrefix.equals(value.subarray(0, encryptedPrefix.length));
}

/**
 * Checks that a stored value has been decrypted.
 * @throws OperatingError `STORED_VALUE_ENCRYPTED` if no configured provider could decrypt the value.
 */
export function checkDecrypted(value: Uint8Array): void {
  if (!isEncrypted(value)) return;
  if (unexpectedPlaintext.equals(value)) {
    throw new OperatingError(
      'STORED_VALUE_ENCRYPTED',
      'the stored value is not encrypted: add `identity` as the last provider of the encryption configuration',
    );
  }
  const [provider = ''] =
    /^k8s:enc:[^:]*:v[0-9]+:[^:]*:/u.exec(Buffer.from(value.subarray(0, 200)).toString('latin1')) ?? [];
  throw new OperatingError(
    'STORED_VALUE_ENCRYPTED',
    `no provider of the encryption configuration can decrypt ${provider.slice(0, -1)}: start the API server with that key in --encryption-provider-config`,
  );
}
