/** Stored values after decryption. */
import { OperatingError } from '@flotilla/base';
import type { KeyValue } from '@flotilla/etcd-client';

export interface DecryptedKeyValue extends KeyValue {
  /** True if a write would now use another provider or key. Even a no-op update then rewrites the value. */
  readonly isOutdated?: boolean;
}

const encryptedPrefix = Buffer.from('k8s:enc:');

/** Replaces a plaintext value if the configuration has no `identity` provider. */
export const unexpectedPlaintext = Buffer.from('k8s:enc:none');

/** @throws OperatingError `STORED_VALUE_ENCRYPTED` for a value that no configured provider could decrypt. */
export function checkDecrypted(value: Uint8Array): void {
  if (!encryptedPrefix.equals(value.subarray(0, encryptedPrefix.length))) return;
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
