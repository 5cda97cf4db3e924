/**
 * Chooses a free port for every port that a config does not specify. The chosen ports are saved in the cluster's state
 * directory and reused as long as they are free, so that kubeconfigs stay valid.
 *
 * A chosen port stays unbound for some seconds until its component starts, and again during a restart. A cluster
 * therefore holds a lock on each chosen port until it stops, so that no other cluster chooses the same port.
 */
import { existsSync, readFileSync } from 'node:fs';
import { type Server, createServer } from 'node:net';
import { type Clock, OperatingError, type Randomness, errorCodeOf, isRecord, poll } from '@flotilla/base';
import { pathText } from '@flotilla/base/schema';
import { type StateDirectory, isCopy, loopback } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { type ClusterConfig, type PortUse, portUses } from './cluster-config.ts';
import type { SocketLocks } from './socket-locks.ts';

/** The range from which ports are chosen. It lies below the NodePort range and the kernel's ephemeral port range. */
const [firstPort, portCount] = [20_000, 10_000];

/**
 * How long to wait for busy ports to become free, and how often to check. The processes of a cluster that was just
 * killed may still hold its ports.
 */
const [releaseTimeoutMs, releasePollMs] = [3_000, 100];

/** The dependencies of the functions that choose ports. */
export interface PortOptions {
  readonly randomness: Randomness;
  /** The locks on the chosen ports. The caller releases them when the cluster has stopped or has failed to start. */
  readonly portLocks: SocketLocks;
}

/**
 * Assigns ports like `drawPorts`, but also replaces saved ports that another program now uses. In a copied state
 * directory, all saved ports are replaced.
 */
export async function settlePorts(
  config: ClusterConfig,
  state: StateDirectory,
  options: PortOptions & { readonly clock: Clock },
): Promise<ClusterConfig> {
  const kept = await drawPorts(config, state.drawn, options);
  const first = readFirstPeerPorts(state);
  const hasData = kept.store.members.some(({ name }) => existsSync(state.store(name)));
  for (const { name, peerPort } of kept.store.members) if (!hasData || !first.has(name)) first.set(name, peerPort);
  writePorts(state.firstPeerPorts, first);
  const drawn = [...readPorts(state.drawn).values()];
  const lost = isCopy(state) ? drawn : await reserveSavedPorts(drawn, options.portLocks, options.clock);
  return drawPorts(config, state.drawn, options, lost);
}

/**
 * Returns the peer port that each store member had at its first start, by member name. The member's ID and the store's
 * cluster ID are derived from these ports.
 */
export function readFirstPeerPorts(state: StateDirectory): Map<string, number> {
  return readPorts(state.firstPeerPorts);
}

/** Reserves the given ports, and returns those that are still in use after `releaseTimeoutMs`. */
async function reserveSavedPorts(
  ports: readonly number[],
  locks: SocketLocks,
  clock: Clock,
): Promise<readonly number[]> {
  let taken = ports;
  const reserveAll = async (): Promise<boolean> => {
    const reserved = await Promise.all(ports.map((port) => reservePort(port, locks)));
    taken = ports.filter((_, i) => reserved[i] === false);
    return taken.length === 0;
  };
  await poll(reserveAll, { clock, interval: releasePollMs, timeoutMs: releaseTimeoutMs });
  return taken;
}

/** Returns those of the given ports on which the current user cannot listen at 127.0.0.1. */
export async function takenPorts(ports: readonly number[]): Promise<readonly number[]> {
  const free = await Promise.all(ports.map(isFree));
  return ports.filter((_, i) => free[i] === false);
}

/**
 * Returns the config with all ports assigned.
 * @param file the file in which the assigned ports are saved
 * @param lost saved ports that must be replaced with new ones
 */
export async function drawPorts(
  config: ClusterConfig,
  file: string,
  options: PortOptions,
  lost: readonly number[] = [],
): Promise<ClusterConfig> {
  const drawn = readPorts(file);
  const taken = new Set([...drawn.values(), ...portUses(config).map(({ port }) => port)]);
  for (const [key, port] of drawn) if (lost.includes(port)) drawn.delete(key);
  let changed = lost.length > 0;
  for (const { path, port } of portUses(config)) {
    const key = pathText(path);
    if (port !== 0 || drawn.has(key)) continue;
    const free = await reserveRandomPort(taken, options);
    drawn.set(key, free);
    taken.add(free);
    changed = true;
  }
  if (changed) writePorts(file, drawn);
  const resolve = (port: number, key: string): number => (port === 0 ? (drawn.get(key) ?? 0) : port);
  return {
    ...config,
    apiLoadBalancer: { port: resolve(config.apiLoadBalancer.port, 'apiLoadBalancer.port') },
    store: {
      ...config.store,
      members: config.store.members.map((member, i) => ({
        ...member,
        clientPort: resolve(member.clientPort, `store.members[${i}].clientPort`),
        peerPort: resolve(member.peerPort, `store.members[${i}].peerPort`),
      })),
    },
    apiServers: config.apiServers.map((server, i) => ({
      ...server,
      port: resolve(server.port, `apiServers[${i}].port`),
    })),
    kubelets: config.kubelets.map((kubelet, i) => ({ ...kubelet, port: resolve(kubelet.port, `kubelets[${i}].port`) })),
  };
}

/**
 * Checks that the given ports are free.
 * @throws OperatingError `PORT_IN_USE`, listing every port that another program on this machine is using
 */
export async function checkPortsFree(uses: readonly PortUse[], configFile: string): Promise<void> {
  const taken = await takenPorts(uses.map(({ port }) => port));
  const blocked = uses.filter(({ port }) => taken.includes(port));
  if (blocked.length === 0) return;
  const problems = blocked.map(
    ({ port, owner, path }) =>
      `port ${port}, for ${owner}, is in use by another program: stop that program, or change ${pathText(path)} in ${configFile}`,
  );
  throw new OperatingError('PORT_IN_USE', problems.join('\n'));
}

function writePorts(file: string, ports: ReadonlyMap<string, number>): void {
  replaceFile(file, `${JSON.stringify(Object.fromEntries(ports), undefined, 2)}\n`, { flush: true });
}

function readPorts(file: string): Map<string, number> {
  if (!existsSync(file)) return new Map();
  const text = readFileSync(file, 'utf8');
  let content: unknown;
  try {
    content = JSON.parse(text);
  } catch (cause) {
    throw new OperatingError('STATE_BROKEN', `${file} is damaged: repair it, or choose another --state-dir`, { cause });
  }
  const entries = Object.entries(isRecord(content) ? content : {});
  return new Map(entries.flatMap(([key, port]) => (typeof port === 'number' ? [[key, port]] : [])));
}

async function reserveRandomPort(taken: ReadonlySet<number>, { randomness, portLocks }: PortOptions): Promise<number> {
  for (let attempt = 0; attempt < 1000; attempt++) {
    const port = firstPort + Math.floor(randomness.next() * portCount);
    if (!taken.has(port) && (await reservePort(port, portLocks))) return port;
  }
  throw new OperatingError('NO_FREE_PORT', `no free port found from ${firstPort} to ${firstPort + portCount - 1}`);
}

/** Locks a TCP port for this cluster. Resolves to false if another cluster has locked it, or a program listens on it. */
async function reservePort(port: number, locks: SocketLocks): Promise<boolean> {
  // Lock the port before testing it. `isFree` briefly listens on the port, which could disturb another cluster that has
  // locked it.
  if (!(await locks.take(loopback, port))) return false;
  if (await isFree(port)) return true;
  locks.release(loopback, port);
  return false;
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const server: Server = createServer();
    server.once('error', (error) => {
      const code = errorCodeOf(error);
      if (code === 'EADDRINUSE' || code === 'EACCES') resolve(false);
      else reject(error);
    });
    server.listen(port, loopback, () => server.close(() => resolve(true)));
  });
}
