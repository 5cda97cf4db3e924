/** Tells the leader election of a built-in component or an add-on whether it has other replicas. */
import type { Replication } from '@flotilla/api-client';
import { OperatingError, type OptionTable, type OptionValues } from '@flotilla/base';
import { followApiServers, splitHostPort } from '../state/api-servers.ts';
import { readMachineRecord } from '../state/machine-record.ts';
import { stateDirectoryAt } from '../state/state-directory.ts';

export const replicaFlags = {
  'leader-elect-sole-replica': {
    kind: 'boolean',
    default: false,
    help: 'No other replica runs, so hold a lease of at least 90 s. A restart with the same --identity takes over at once',
  },
  'leader-elect-server-state-dir': {
    kind: 'string',
    placeholder: 'PATH',
    help: 'State directory of this server of `init` or `join`. It is the sole replica until the server knows another server',
  },
} as const satisfies OptionTable;

export type ReplicaSettings = Partial<OptionValues<typeof replicaFlags>>;

/** @throws OperatingError `INVALID_OPTIONS` if the state directory is not that of a machine */
export function createReplication(settings: ReplicaSettings): Replication {
  const { 'leader-elect-sole-replica': isSole = false, 'leader-elect-server-state-dir': directory } = settings;
  if (directory === undefined) return { isSoleReplica: () => isSole };
  const state = stateDirectoryAt(directory);
  const ownAddress = readMachineRecord(state)?.address;
  if (ownAddress === undefined)
    throw new OperatingError('INVALID_OPTIONS', `${directory} is not the state directory of \`init\` or \`join\``);
  const knownServers = followApiServers(state.apiServers);
  // A server that is down stays in the list, so a leader does not take a long lease just before its standbys return.
  const otherApiServers = (): readonly string[] =>
    knownServers().filter((one) => splitHostPort(one).host !== ownAddress);
  return { isSoleReplica: () => isSole || otherApiServers().length === 0, otherApiServers };
}
