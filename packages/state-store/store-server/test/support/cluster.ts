/**
 * Plans and starts test clusters, with members in this process or as child processes. Each member has its own ports and
 * directory.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { markHandled, errorMessageOf } from '@flotilla/base';
import { makeRamDirectory } from '@flotilla/base/test/support/ram-disk';
import {
  type Store,
  type StoreOptionValues,
  type StoreOptions,
  storeSettings,
  startStore,
} from '@flotilla/store-server';
import {
  type Channel,
  StatusCode,
  authService,
  clusterService,
  connectService,
  isRpcError,
  kvService,
  leaseService,
  maintenanceService,
  openChannel,
  watchService,
  largestMessageBytes,
} from '@flotilla/wire';
import { reservePorts } from '@flotilla/wire/test/support/reserve-ports';
import { storeProgram } from '@flotilla/base/test/support/store-program';

export interface MemberPlan {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly dataDir: string;
  /** The member's flags, by name. */
  readonly options: Partial<StoreOptionValues>;
  /** A command prefix that launches the member's process in another environment. */
  readonly launcher?: readonly string[];
}

export interface ClusterPlan {
  readonly directory: string;
  readonly members: readonly MemberPlan[];
  readonly endpoints: readonly string[];
  /** Removes all directories. */
  clean(): Promise<void>;
}

interface PlanOptions {
  /**
   * Whether the data directories are on a RAM disk, so that a stall of the machine's disk cannot change the leader.
   * Default: true if the cluster starts with several members.
   */
  readonly onRamDisk?: boolean;
}

/** Chooses the ports, directories and flags of `size` members. Every member also gets the flags in `extra`. */
export async function planCluster(
  size: number,
  extra: Partial<StoreOptionValues> = {},
  { onRamDisk = size > 1 }: PlanOptions = {},
): Promise<ClusterPlan> {
  const prefix = 'flotilla-store-';
  const directory = onRamDisk ? makeRamDirectory(prefix) : await fs.mkdtemp(path.join(os.tmpdir(), prefix));
  const ports = await reservePorts(2 * size);
  const names = Array.from({ length: size }, (_, i) => `m${i + 1}`);
  const peerUrl = (i: number): string => `http://127.0.0.1:${ports[2 * i + 1] ?? 0}`;
  const initialCluster = names.map((name, i) => `${name}=${peerUrl(i)}`).join(',');
  const members = names.map((name, i) => {
    const clientUrl = `http://127.0.0.1:${ports[2 * i] ?? 0}`;
    const dataDir = path.join(directory, name);
    const options: Partial<StoreOptionValues> = {
      name,
      'data-dir': dataDir,
      'listen-client-urls': [clientUrl],
      'advertise-client-urls': [clientUrl],
      'listen-peer-urls': [peerUrl(i)],
      'initial-advertise-peer-urls': [peerUrl(i)],
      'initial-cluster': initialCluster,
      ...extra,
    };
    return { name, clientPort: ports[2 * i] ?? 0, peerPort: ports[2 * i + 1] ?? 0, dataDir, options };
  });
  return {
    directory,
    members,
    endpoints: members.map((member) => `127.0.0.1:${member.clientPort}`),
    clean: () => fs.rm(directory, { recursive: true, force: true }),
  };
}

export function startMember(plan: MemberPlan, extra: Omit<StoreOptions, 'settings'> = {}): Promise<Store> {
  return startStore({ settings: storeSettings(plan.options), ...extra });
}

/** Starts all members in this process, and waits until they serve. */
export async function startAll(
  plan: ClusterPlan,
  extra: Omit<StoreOptions, 'settings'> = {},
): Promise<readonly Store[]> {
  const servers = await Promise.all(plan.members.map((member) => startMember(member, extra)));
  await Promise.all(servers.map((store) => store.ready));
  return servers;
}

/**
 * Returns true if all members follow one leader in one term, and that leader is not the member at `oldIndex`. Until they
 * all do, a member that is still campaigning can depose the new leader, which fails the writes in flight.
 */
export function agreeOnNewLeader(servers: readonly Store[], oldIndex: number): boolean {
  const statuses = servers.map((store) => store.status());
  const leader = statuses.find(({ isLeader }, i) => isLeader && i !== oldIndex);
  return statuses.every(({ leaderId, term }) => leaderId === leader?.memberId && term === leader.term);
}

/** The etcd services of one endpoint. */
export interface TestClient {
  readonly channel: Channel;
  readonly kv: ReturnType<typeof connectService<typeof kvService>>;
  readonly lease: ReturnType<typeof connectService<typeof leaseService>>;
  readonly watch: ReturnType<typeof connectService<typeof watchService>>;
  readonly maintenance: ReturnType<typeof connectService<typeof maintenanceService>>;
  readonly cluster: ReturnType<typeof connectService<typeof clusterService>>;
  readonly auth: ReturnType<typeof connectService<typeof authService>>;
  close(): void;
}

export function connect(target: string): TestClient {
  // Effectively disable keepalive pings, so that a client stays connected to a member that a test pauses.
  return createTestClient(openChannel({ target, maxReceiveBytes: largestMessageBytes, keepaliveMs: 3_600_000 }));
}

export function createTestClient(channel: Channel): TestClient {
  return {
    channel,
    kv: connectService(channel, kvService),
    lease: connectService(channel, leaseService),
    watch: connectService(channel, watchService),
    maintenance: connectService(channel, maintenanceService),
    cluster: connectService(channel, clusterService),
    auth: connectService(channel, authService),
    close: () => channel.close(),
  };
}

/** A member as a child process. */
export interface MemberProcess {
  readonly child: ChildProcess;
  /** The lines that the member has logged so far. */
  readonly log: string[];
  /** Resolves when the member is ready to serve clients. */
  readonly ready: Promise<void>;
  /** Resolves with the process's exit code, or the signal that killed it. */
  readonly exited: Promise<number | NodeJS.Signals>;
}

const ownProgram = [fileURLToPath(new URL('store-process.js', import.meta.url))];

/**
 * Starts a member as a child process.
 * @param env extra environment variables, such as those that `store-process.ts` reads
 * @param command the program that runs a member; the flags are appended. Default: `flotilla store`, or
 *   `store-process.ts` if `env` is not empty.
 */
export function spawnMember(
  plan: MemberPlan,
  env: Readonly<Record<string, string>> = {},
  command: readonly string[] = Object.keys(env).length === 0 ? storeProgram : ownProgram,
): MemberProcess {
  const argv = Object.entries(plan.options).map(
    ([flag, value]) => `--${flag}=${Array.isArray(value) ? value.join(',') : String(value)}`,
  );
  const [file = '', ...args] = [...(plan.launcher ?? []), process.execPath, ...command, ...argv];
  const child = spawn(file, args, {
    // The IPC channel lets the child detect that this process has exited.
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    env: { ...process.env, ...env },
  });
  const log: string[] = [];
  const exited = once(child, 'exit').then(([code, signal]) => (code ?? signal) as number | NodeJS.Signals);
  const ready = new Promise<void>((resolve, reject) => {
    if (!child.stderr) throw new Error('a child has no stderr');
    createInterface({ input: child.stderr }).on('line', (line) => {
      log.push(line);
      if (line.includes('ready to serve client requests')) resolve();
    });
    void exited.then((code) => reject(new Error(`${plan.name} ended with ${code}:\n${log.join('\n')}`)));
  });
  markHandled(ready);
  return { child, log, ready, exited };
}

export async function stopProcess(
  member: MemberProcess,
  signal: NodeJS.Signals = 'SIGKILL',
): Promise<number | NodeJS.Signals> {
  if (member.child.exitCode === null && member.child.signalCode === null) member.child.kill(signal);
  return await member.exited;
}

/**
 * Returns a `catch` handler for a call during a fault. It accepts UNAVAILABLE, a timeout, and a message that matches `alsoExpected`, and
 * rethrows any other error.
 */
export function ignoreTransient(alsoExpected?: RegExp): (error: unknown) => void {
  return (error) => {
    if (isRpcError(error, StatusCode.UNAVAILABLE) || isRpcError(error, StatusCode.DEADLINE_EXCEEDED)) return;
    if (!alsoExpected?.test(errorMessageOf(error))) throw error;
  };
}
