/**
 * Determines whether a built-in component or an add-on has other replicas. Its leader election uses this to choose the
 * lease duration.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Replication } from '../election/election.ts';
import { OperatingError, type OptionTable, type OptionValues } from '@flotilla/base';
import { followApiServers, serverStateFiles, splitHostPort } from './server-state.ts';

export const replicaFlags = {
  'leader-elect-sole-replica': {
    kind: 'boolean',
    default: false,
    help: 'No other replica runs, so hold a lease of at least 90 s. A restart with the same --identity takes over at once',
  },
  'leader-elect-server-state-dir': {
    kind: 'string',
    placeholder: 'PATH',
    help: 'State directory of this server, created by `init` or `join`. The replica counts as the only one until a second server is known',
  },
} as const satisfies OptionTable;

const storeClientPort = 2379;

export type ReplicaSettings = Partial<OptionValues<typeof replicaFlags>>;

/**
 * Returns an object that reports whether this process is the only replica, based on the flags and the list of known API
 * servers.
 * @throws OperatingError `INVALID_OPTIONS` if the state directory was not created by `init` or `join`
 */
export function createReplication(settings: ReplicaSettings): Replication {
  const { 'leader-elect-sole-replica': isSole = false, 'leader-elect-server-state-dir': directory } = settings;
  if (directory === undefined) return { isSoleReplica: () => isSole };
  const record = join(directory, serverStateFiles.machine);
  if (!existsSync(record))
    throw new OperatingError('INVALID_OPTIONS', `${directory} is not the state directory of \`init\` or \`join\``);
  const { address: ownAddress } = JSON.parse(readFileSync(record, 'utf8')) as { readonly address: string };
  const knownServers = followApiServers(join(directory, serverStateFiles.apiServers));
  // Servers that are down still count as other servers. Otherwise a leader could take the long lease that is meant for
  // a sole replica just before its standby replicas come back.
  const otherApiServers = (): readonly string[] =>
    knownServers().filter((one) => splitHostPort(one).host !== ownAddress);
  const storeMember = findStoreMember(directory, ownAddress);
  return { isSoleReplica: () => isSole || otherApiServers().length === 0, otherApiServers, storeMember };
}

/** Returns undefined for a server that uses an external etcd. */
function findStoreMember(directory: string, address: string): Replication['storeMember'] {
  const pki = join(directory, serverStateFiles.storePki);
  const files = { ca: join(pki, 'ca.crt'), cert: join(pki, 'admin.crt'), key: join(pki, 'admin.key') };
  return existsSync(files.key) ? { target: `${address}:${storeClientPort}`, files } : undefined;
}
