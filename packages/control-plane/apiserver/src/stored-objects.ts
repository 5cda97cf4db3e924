/** Decodes the store's values without a running API server, such as those in a backup. */
import type { KubeObject } from '@flotilla/api';
import { diskFiles } from './config/file-source.ts';
import { decodeUtf8 } from '@flotilla/base';
import { decodeStored } from './cache/version.ts';
import { readEncryption } from './encryption/configuration.ts';
import { decrypt } from './encryption/encrypting-client.ts';
import { identity } from './encryption/providers.ts';

/**
 * Returns the objects in their storage versions.
 * @param encryptionFile the EncryptionConfiguration with which the values were written
 * @throws OperatingError `STORED_VALUE_ENCRYPTED` if that file lacks the key of a value
 */
export async function decodeStoredObjects(
  entries: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[],
  encryptionFile: string,
): Promise<readonly KubeObject[]> {
  const chain = [...(await readEncryption(encryptionFile, diskFiles)).flatMap(({ providers }) => providers), identity];
  return entries.map((entry) => decodeStored(decrypt(chain, entry, decodeUtf8(entry.key)).value));
}
