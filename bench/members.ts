/**
 * Runs a standalone store (three members by default) as plain processes, either Flotilla's or real etcd, with identical
 * flags. Each member listens on a separate random address in 127.0.0.0/8. That allows fixed port numbers, and avoids
 * the race between choosing a free port and binding it.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { type EtcdClient, createEtcdClient } from '@flotilla/store-client';
import { type StoreAccess, type Teardown, flotillaCommand } from '#support/cluster.js';

/** The command that starts a store member. etcd-style flags are appended to `args`. */
export interface MemberCommand {
  readonly command: string;
  readonly args: readonly string[];
  /** Returns the words to put before the command of the member with this name. They must end in an `exec`. */
  readonly launcherFor?: (name: string) => readonly string[];
}

/**
 * Returns the command that starts a member of Flotilla's store.
 * @param node the path of the Node.js binary to use. Default: the one that runs this process.
 */
export function flotillaStore(node: string = process.execPath): MemberCommand {
  return { command: node, args: [flotillaCommand, 'store'] };
}

/**
 * Returns the command that starts a member of real etcd.
 * @param path the path of the etcd binary. Default: `etcd`, found through PATH.
 */
export function etcd(path = 'etcd'): MemberCommand {
  return { command: path, args: [] };
}

/**
 * A running store whose members a benchmark can kill and restart. It is either standalone or part of a full cluster.
 */
export interface Store {
  readonly endpoints: readonly string[];
  /** The TLS client credentials, if the members require TLS. */
  readonly tls?: StoreAccess['tls'];
  /** Returns the process ID of the member at `endpoints[index]`. */
  pidOf(index: number): number;
  /**
   * Makes sure that the member at `endpoints[index]` runs again after its process `oldPid` has exited.
   * @returns the earliest time at which the new process can have started, as a `performance.now()` value
   */
  bringBack(index: number, oldPid: number): Promise<number>;
}

const defaultSize = 3;

/** Starts the members of a store and waits until they all follow the same leader. */
export async function startMembers(scope: Teardown, command: MemberCommand, size = defaultSize): Promise<Store> {
  const store = spawnMembers(scope, command, size);
  const client = createEtcdClient({ endpoints: store.endpoints });
  scope.teardown(() => client.close());
  await untilWhole(client);
  return store;
}

/** Spawns the members of a store and returns immediately, without waiting for them to become ready. */
export function spawnMembers(
  scope: Teardown,
  { command, args, launcherFor }: MemberCommand,
  size = defaultSize,
): Store {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-'));
  const network = `127.${64 + Math.floor(Math.random() * 190)}.${Math.floor(Math.random() * 256)}`;
  const places = Array.from({ length: size }, (_, i) => ({ name: `m${i + 1}`, host: `${network}.${i + 1}` }));
  const initialCluster = places.map(({ name, host }) => `${name}=http://${host}:2380`).join(',');
  const children: ChildProcess[] = [];
  let closed = false;
  const start = (index: number): void => {
    if (closed) throw new Error('cannot start a member: the store has been shut down');
    const { name, host } = places[index] ?? { name: '', host: '' };
    const flags = [
      `--name=${name}`,
      `--data-dir=${join(directory, name)}`,
      `--listen-client-urls=http://${host}:2379`,
      `--advertise-client-urls=http://${host}:2379`,
      `--listen-peer-urls=http://${host}:2380`,
      `--initial-advertise-peer-urls=http://${host}:2380`,
      `--initial-cluster=${initialCluster}`,
      '--heartbeat-interval=100',
      '--election-timeout=1000',
    ];
    const [program = command, ...words] = [...(launcherFor?.(name) ?? []), command, ...args, ...flags];
    children[index] = spawn(program, words, { stdio: 'ignore' });
  };
  const childAt = (index: number): ChildProcess => {
    const child = children[index];
    if (!child) throw new Error(`there is no member ${index}`);
    return child;
  };
  scope.teardown(async () => {
    closed = true;
    await Promise.all(children.map((child) => killed(child)));
    rmSync(directory, { recursive: true, force: true });
  });
  for (const index of places.keys()) start(index);
  return {
    endpoints: places.map(({ host }) => `${host}:2379`),
    pidOf: (index) => childAt(index).pid ?? 0,
    async bringBack(index) {
      await ended(childAt(index));
      const startMs = performance.now();
      start(index);
      return startMs;
    },
  };
}

const hasEnded = ({ exitCode, signalCode }: ChildProcess): boolean => exitCode !== null || signalCode !== null;

async function ended(child: ChildProcess): Promise<void> {
  if (!hasEnded(child)) await once(child, 'exit');
}

async function killed(child: ChildProcess): Promise<void> {
  child.kill('SIGKILL');
  await ended(child);
}

/**
 * Waits until every member responds and all members report the same leader.
 * @returns the index of the leader in `client.endpoints`
 */
export async function untilWhole(client: EtcdClient): Promise<number> {
  let leader = -1;
  await until('all members follow one leader', async () => {
    const statuses = await Promise.all(
      // Treat a member that does not respond yet as having no leader, so that the wait continues.
      client.endpoints.map((endpoint) =>
        client.maintenance.status(endpoint, { timeoutMs: 1_000 }).catch(() => undefined),
      ),
    );
    const leaders = new Set(statuses.map((status) => status?.leader ?? 0n));
    leader = statuses.findIndex((status) => status?.leader === status?.header.memberId);
    return leaders.size === 1 && !leaders.has(0n) && leader >= 0;
  });
  return leader;
}
