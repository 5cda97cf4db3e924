/**
 * Saves and reads the settings of `init --datastore-endpoint`, which uses an external etcd instead of store members on
 * the servers. The etcd endpoints and TLS files are distributed to other servers together with the cluster's keys.
 */
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readTextFile } from '@flotilla/base/text-file';
import { type StateDirectory, type StoreSpec } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';

export type Datastore = Extract<StoreSpec, { type: 'external' }>;

function filesOf({ pki }: StateDirectory) {
  const directory = join(pki, 'datastore');
  const file = (name: string): string => join(directory, name);
  const tls = { authority: file('ca.crt'), certificate: file('client.crt'), key: file('client.key') };
  return { directory, tls, endpoints: join(pki, 'datastore.json') };
}

/** Saves the endpoints of the external etcd, and copies the user's TLS files for it into the state directory. */
export function saveDatastore(state: StateDirectory, { endpoints, tls }: Datastore): void {
  const files = filesOf(state);
  mkdirSync(files.directory, { recursive: true, mode: 0o700 });
  for (const name of ['authority', 'certificate', 'key'] as const) {
    const source = tls?.[name];
    if (source !== undefined) replaceFile(files.tls[name], readTextFile(source), { flush: true });
  }
  replaceFile(files.endpoints, `${JSON.stringify({ endpoints })}\n`, { flush: true });
}

/**
 * Returns the connection settings of the external etcd. Returns undefined if the cluster uses the built-in store, and
 * on a worker.
 */
export function readDatastore(state: StateDirectory): Datastore | undefined {
  const files = filesOf(state);
  if (!existsSync(files.endpoints)) return undefined;
  const { endpoints } = JSON.parse(readFileSync(files.endpoints, 'utf8')) as Pick<Datastore, 'endpoints'>;
  const [authority, certificate, key] = Object.values(files.tls).map((file) => (existsSync(file) ? file : undefined));
  return { type: 'external', endpoints, tls: authority === undefined ? undefined : { authority, certificate, key } };
}
