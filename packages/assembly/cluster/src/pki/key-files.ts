/** The keys that all servers share, and that no worker has. */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { syncDirectory } from '@flotilla/base';
import { replaceFile } from '../state/state-directory.ts';

/** The id of the CA that signs kubelets' serving certificates. Only API servers trust it, and only for kubelets. */
export const kubeletAuthority = 'kubelet-ca';
/** The EncryptionConfiguration. */
export const encryptionFile = 'encryption.json';
/** Present once the cluster was restored or recovered: `trust/generation.ts` in `machines`. */
export const generationFile = 'generation';

/** Paths relative to `state.pki`. A cluster has either `store/` or the `datastore` files. `ca.key` is written last. */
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
  // `identity` reads the Secrets that an existing etcd already has.
  const resources = [{ resources: ['secrets'], providers: [{ aesgcm }, { identity: {} }] }];
  const configuration = { apiVersion: 'apiserver.config.k8s.io/v1', kind: 'EncryptionConfiguration', resources };
  await writeKeyFile(file, `${JSON.stringify(configuration, undefined, 2)}\n`);
}

/** Writes a file that must survive a power loss, and that only its owner may read. */
export async function writeKeyFile(file: string, text: string): Promise<void> {
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  replaceFile(file, text, { flush: true });
  await syncDirectory(dirname(file));
}
