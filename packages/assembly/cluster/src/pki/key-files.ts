/** Names and writes the key files that all servers of a cluster share. Workers never receive these files. */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { syncDirectory } from '@flotilla/base';
import { replaceFile } from '@flotilla/base/atomic-file';

/** The id of the CA that signs kubelets' serving certificates. Only API servers trust it, and only for kubelets. */
export const kubeletAuthority = 'kubelet-ca';
/** The name of the file that contains the EncryptionConfiguration. */
export const encryptionFile = 'encryption.json';
/**
 * The name of a file that exists only after the cluster has been restored or recovered. See `trust/generation.ts` in
 * the `machines` package.
 */
export const generationFile = 'generation';

/**
 * The paths of the files that all servers share, relative to `state.pki`. A cluster has either the `store/` files or
 * the `datastore` files. `ca.key` is written last.
 */
export const clusterKeyFiles: readonly string[] = [
  'datastore.json',
  'datastore/ca.crt',
  'datastore/client.crt',
  'datastore/client.key',
  'sa.pub',
  'sa.key',
  encryptionFile,
  generationFile,
  ...['store/ca', 'front-proxy-ca', kubeletAuthority, 'ca'].flatMap((id) => [`${id}.crt`, `${id}.key`]),
];

/** Generates the key that encrypts Secrets at rest, unless the file exists. */
export async function ensureEncryptionKey(file: string): Promise<void> {
  if (existsSync(file)) return;
  const aesgcm = { keys: [{ name: 'key1', secret: randomBytes(32).toString('base64') }] };
  // The `identity` provider lets the API server read unencrypted Secrets that are already in an existing etcd.
  const resources = [{ resources: ['secrets'], providers: [{ aesgcm }, { identity: {} }] }];
  const configuration = { apiVersion: 'apiserver.config.k8s.io/v1', kind: 'EncryptionConfiguration', resources };
  await writeKeyFile(file, `${JSON.stringify(configuration, undefined, 2)}\n`);
}

/** Writes a file that only its owner can read, and syncs it to disk so that it survives a power loss. */
export async function writeKeyFile(file: string, text: string): Promise<void> {
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  replaceFile(file, text, { flush: true });
  await syncDirectory(dirname(file));
}
