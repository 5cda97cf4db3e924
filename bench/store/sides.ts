/**
 * Starts the two stores that are compared ("sides"): standalone members of Flotilla's store and of real etcd, with the
 * same flags and on the same disk. The store that is not being measured keeps running idle. Its heartbeats cost almost
 * nothing, whereas pausing its processes would trigger an election when they resume.
 */
import { type EtcdClient, createEtcdClient } from '@flotilla/store-client';
import type { Teardown } from '#support/cluster.js';
import { type MemberCommand, type Store, etcd, flotillaStore, startMembers, untilWhole } from '../members.ts';
import type { SideName } from './row.ts';

export interface Side {
  readonly name: SideName;
  readonly store: Store;
  /** A client connected to all members. It is used for setup and verification, not for the measured load. */
  readonly client: EtcdClient;
}

/** The commands that start a member of Flotilla's store and a member of etcd. */
export interface Commands {
  readonly flotilla: MemberCommand;
  readonly etcd: MemberCommand;
}

export function memberCommands({ node, peerEtcd }: { readonly node: string; readonly peerEtcd: string }): Commands {
  return { flotilla: flotillaStore(node), etcd: etcd(peerEtcd) };
}

/** The names of the compared stores, in the order in which each round measures them. */
export const sideNames = ['flotilla', 'etcd'] as const;

export async function startSides(scope: Teardown, commands: Commands, size?: number): Promise<readonly Side[]> {
  const sides: Side[] = [];
  for (const name of sideNames) sides.push(await startSide(scope, name, commands, size));
  return sides;
}

export async function startSide(scope: Teardown, name: Side['name'], commands: Commands, size?: number): Promise<Side> {
  const store = await startMembers(scope, commands[name], size);
  const client = createEtcdClient({ endpoints: store.endpoints });
  scope.teardown(() => client.close());
  return { name, store, client };
}

export interface Leader {
  readonly index: number;
  readonly endpoint: string;
}

export async function findLeader({ client, store }: Side): Promise<Leader> {
  const index = await untilWhole(client);
  return { index, endpoint: store.endpoints[index] ?? '' };
}

/** Returns the store's current revision, using a linearizable read. */
export async function readStoreRevision({ client }: Side): Promise<number> {
  const { header } = await client.kv.range({ key: 'bench', countOnly: true });
  return header.revision;
}
