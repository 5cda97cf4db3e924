/**
 * Chooses the address ranges that a config does not specify, and saves them in the cluster's state directory. A saved
 * range is changed only if it turns out to be unusable at a later start.
 *
 * - Loopback ranges are shared by all clusters and users on the machine, so a running cluster holds a lock on each
 *   range that it uses.
 * - The sandbox runtime's ranges exist only inside the cluster namespaces. If one overlapped a network of the machine,
 *   pods could not reach that network.
 */
import { existsSync } from 'node:fs';
import { type Randomness, cidrsOverlap, endAfter, isRecord, parseIpv4Range } from '@flotilla/base';
import { type StateDirectory, routedNetworks } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { readJson } from '@flotilla/linux';
import type { ClusterConfig } from './cluster-config.ts';
import { type SocketLocks, createSocketLocks } from './socket-locks.ts';

/**
 * Maps each address range to the field under `network` in the config that sets it. Ranges are chosen for both runtimes,
 * because a start may end up using either one.
 */
const fields = {
  loadBalancers: 'loadBalancerRange',
  processPods: 'podRange',
  processServices: 'serviceRange',
  pods: 'podRange',
  services: 'serviceRange',
  nodes: 'nodeRange',
} as const;

type RangeName = keyof typeof fields;
export type Ranges = Readonly<Record<RangeName, string>>;

const names = Object.keys(fields) as readonly RangeName[];

const usual: Ranges = {
  processPods: '127.10.0.0/16',
  processServices: '127.11.0.0/16',
  loadBalancers: '127.12.0.0/16',
  pods: '10.244.0.0/16',
  services: '10.96.0.0/16',
  nodes: '10.243.0.0/24',
};

export const isLoopbackRange = (cidr: string): boolean => cidr.startsWith('127.');

/**
 * Returns the ranges set in the config, with fixed defaults for the rest. It is meant for a cluster that is only
 * planned, not started.
 */
export function plannedRanges(config: ClusterConfig): Ranges {
  return { ...usual, ...configuredRanges(config) };
}

function configuredRanges({ network }: ClusterConfig): Partial<Ranges> {
  return Object.fromEntries(
    names.flatMap((name) => {
      const cidr = network[fields[name]];
      return cidr && isLoopbackRange(cidr) === isLoopbackRange(usual[name]) ? [[name, cidr]] : [];
    }),
  );
}

export interface ClaimedRanges {
  readonly ranges: Ranges;
  /**
   * A message for each address range that was changed or is used despite a conflict. Each is a sentence
   * without a final period.
   */
  readonly notices: readonly string[];
  readonly release: () => void;
}

/**
 * Chooses the cluster's address ranges, saves them, and locks the loopback ranges. A conflict produces a notice but
 * never fails the start.
 */
export async function claimRanges(
  config: ClusterConfig,
  state: StateDirectory,
  randomness: Randomness,
): Promise<ClaimedRanges> {
  const [configured, kept] = [configuredRanges(config), keptRanges(state)];
  const routes = config.runtime === 'process' ? [] : await routedNetworks();
  const hasKeptPods = config.nodes.keepPods && existsSync(state.keptNamespaces);
  const locks = createSocketLocks();
  const conflictOf = async (cidr: string): Promise<string | undefined> => {
    if (isLoopbackRange(cidr))
      return (await lockRange(cidr, locks)) ? undefined : "is in another running cluster's /16";
    const route = routes.find((one) => cidrsOverlap(cidr, one));
    return route && `overlaps this machine's route to ${route}`;
  };
  const chosen: Partial<Record<RangeName, string>> = { ...configured };
  const notices: string[] = [];

  const choose = async (name: RangeName): Promise<string> => {
    const isLoopback = isLoopbackRange(usual[name]);
    const fixed = configured[name] ?? (hasKeptPods && !isLoopback ? kept[name] : undefined);
    const spare = isLoopback ? loopbackCandidates(randomness) : sandboxCandidates(name);
    // Exclude all saved ranges from the spare candidates, so that a range that has to change does not take the place of
    // one that could stay.
    const candidates = [kept[name] ?? [], spare.filter((cidr) => !Object.values(kept).includes(cidr))]
      .flat()
      .filter((cidr) => !Object.values(chosen).some((other) => cidrsOverlap(cidr, other)));
    const [first = usual[name], ...others] = fixed === undefined ? candidates : [fixed];
    const conflict = await conflictOf(first);
    if (conflict === undefined) return first;
    const tell = (outcome: string): void => {
      if (config.runtime === 'process' || !name.startsWith('process'))
        notices.push(`network.${fields[name]} ${first} ${conflict}: ${outcome}`);
    };
    for (const cidr of others) {
      if ((await conflictOf(cidr)) !== undefined) continue;
      if (first === kept[name]) tell(`it is now ${cidr}`);
      return cidr;
    }
    tell(
      fixed === configured[name] ? 'set another range in the config' : 'start once without `nodes.keepPods` to move it',
    );
    return first;
  };

  try {
    for (const name of names) chosen[name] = await choose(name);
    keepRanges(chosen, state);
  } catch (error) {
    return await endAfter(error, [locks.releaseAll]);
  }
  return { ranges: { ...usual, ...chosen }, notices, release: locks.releaseAll };
}

/**
 * Removes the saved loopback ranges from a copied state directory, so that the original cluster keeps them even if it
 * is not running now.
 */
export function disownRanges(state: StateDirectory): void {
  const kept = Object.entries(keptRanges(state));
  keepRanges(Object.fromEntries(kept.filter(([, cidr]) => !isLoopbackRange(cidr))), state);
}

function keepRanges(ranges: Partial<Ranges>, state: StateDirectory): void {
  replaceFile(state.ranges, `${JSON.stringify(ranges, [...names], 2)}\n`, { flush: true });
}

/**
 * Returns a CIDR for nodes that overlaps none of this machine's routes, or the default CIDR if there is no such range.
 */
export async function freeNodeRange(): Promise<string> {
  const routes = await routedNetworks();
  return sandboxCandidates('nodes').find((cidr) => !routes.some((route) => cidrsOverlap(cidr, route))) ?? usual.nodes;
}

function keptRanges(state: StateDirectory): Partial<Ranges> {
  const isRanges = (value: unknown): value is Partial<Ranges> =>
    isRecord(value) &&
    Object.values(value).every((cidr) => typeof cidr === 'string' && parseIpv4Range(cidr) !== undefined);
  return readJson(state.ranges, isRanges) ?? {};
}

function networks(first: number, from: number, count: number): readonly string[] {
  return Array.from({ length: count }, (_, i) => `${first}.${from + i}.0.0/16`);
}

/**
 * Returns the candidate loopback ranges, starting at a random one. That makes it unlikely that the URLs of a stopped
 * cluster lead to another cluster.
 */
function loopbackCandidates(randomness: Randomness): readonly string[] {
  const all = networks(127, 33, 222);
  const start = Math.floor(randomness.next() * all.length);
  return [...all.slice(start), ...all.slice(0, start)];
}

/**
 * Returns the candidate ranges for the sandbox runtime. After the private ranges come the shared address space
 * (100.64.0.0/10) and the benchmarking range (198.18.0.0/15), because a VPN may route all private networks.
 */
function sandboxCandidates(name: RangeName): readonly string[] {
  const spare = [networks(10, 245, 10), networks(172, 24, 8), networks(100, 120, 8), networks(198, 18, 2)].flat();
  return [usual[name], ...(name === 'nodes' ? spare.map((cidr) => cidr.replace('/16', '/24')) : spare)];
}

const lockPort = 10_127;

/** Locks the network 127.N.0.0/16 that contains `cidr`. Resolves to false if another cluster has locked it. */
function lockRange(cidr: string, locks: SocketLocks): Promise<boolean> {
  return locks.take(`127.${cidr.split('.')[1]}.0.0`, lockPort);
}
