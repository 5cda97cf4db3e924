/**
 * Chooses a number for every port that a config leaves open, only once: the numbers are kept with the cluster's state,
 * because a member's identity contains its peer port. Ports are drawn below the range from which systems take the ports
 * of outgoing connections.
 */
import { existsSync, readFileSync } from 'node:fs';
import { type Server, createServer } from 'node:net';
import { OperatingError, type Randomness, codeOf, isRecord } from '@flotilla/base';
import { pathText } from '@flotilla/base/schema';
import { loopback } from '../spec.ts';
import { replaceFile } from '../state/state-directory.ts';
import { type ClusterConfig, type PortUse, formerLoadBalancerField, portUses } from './cluster-config.ts';

const firstPort = 20_000;
const portCount = 12_000;

/** Returns the config with all ports assigned. @param file where the assigned ports are persisted */
export async function drawPorts(config: ClusterConfig, file: string, randomness: Randomness): Promise<ClusterConfig> {
  const drawn = readDrawn(file);
  const taken = new Set([...drawn.values(), ...portUses(config).map(({ port }) => port)]);
  let changed = false;
  for (const { path, port } of portUses(config)) {
    const key = pathText(path);
    if (port !== 0 || drawn.has(key)) continue;
    const free = await freePort(taken, randomness);
    drawn.set(key, free);
    taken.add(free);
    changed = true;
  }
  if (changed) replaceFile(file, `${JSON.stringify(Object.fromEntries(drawn), undefined, 2)}\n`, { flush: true });
  const resolve = (port: number, key: string): number => (port === 0 ? (drawn.get(key) ?? 0) : port);
  return {
    ...config,
    apiLoadBalancer: { port: resolve(config.apiLoadBalancer.port, 'apiLoadBalancer.port') },
    brain: {
      ...config.brain,
      members: config.brain.members.map((member, i) => ({
        ...member,
        clientPort: resolve(member.clientPort, `brain.members[${i}].clientPort`),
        peerPort: resolve(member.peerPort, `brain.members[${i}].peerPort`),
      })),
    },
    apiServers: config.apiServers.map((server, i) => ({
      ...server,
      port: resolve(server.port, `apiServers[${i}].port`),
    })),
    kubelets: config.kubelets.map((kubelet, i) => ({ ...kubelet, port: resolve(kubelet.port, `kubelets[${i}].port`) })),
  };
}

/** @throws OperatingError `PORT_IN_USE`, naming every port that another program of this machine holds. */
export async function checkPortsFree(uses: readonly PortUse[], configFile: string): Promise<void> {
  const free = await Promise.all(uses.map(({ port }) => isFree(port)));
  const blocked = uses.filter((_, i) => free[i] === false);
  if (blocked.length === 0) return;
  const problems = blocked.map(
    ({ port, owner, path }) =>
      `port ${port}, for ${owner}, is in use by another program: stop that program, or change ${pathText(path)} in ${configFile}`,
  );
  throw new OperatingError('PORT_IN_USE', problems.join('\n'));
}

function readDrawn(file: string): Map<string, number> {
  if (!existsSync(file)) return new Map();
  const text = readFileSync(file, 'utf8');
  let content: unknown;
  try {
    content = JSON.parse(text);
  } catch (cause) {
    throw new OperatingError('STATE_BROKEN', `${file} is damaged: repair it, or choose another --state-dir`, { cause });
  }
  const entries = Object.entries(isRecord(content) ? content : {});
  const current = (key: string): string => key.replace(formerLoadBalancerField, 'apiLoadBalancer');
  return new Map(entries.flatMap(([key, port]) => (typeof port === 'number' ? [[current(key), port]] : [])));
}

async function freePort(taken: ReadonlySet<number>, randomness: Randomness): Promise<number> {
  for (let attempt = 0; attempt < 1000; attempt++) {
    const port = firstPort + Math.floor(randomness.next() * portCount);
    if (!taken.has(port) && (await isFree(port))) return port;
  }
  throw new OperatingError('NO_FREE_PORT', `no free port found from ${firstPort} to ${firstPort + portCount - 1}`);
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const server: Server = createServer();
    server.once('error', (error) => {
      const code = codeOf(error);
      if (code === 'EADDRINUSE' || code === 'EACCES') resolve(false);
      else reject(error);
    });
    server.listen(port, loopback, () => server.close(() => resolve(true)));
  });
}
