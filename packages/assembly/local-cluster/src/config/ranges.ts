/**
 * Chooses the address ranges that a config leaves open, and keeps them with the cluster's state. A kept range changes only
 * when a start finds it unusable.
 *
 * - Loopback ranges are shared by all clusters and users of the machine, so a running cluster holds a lock on each of its own.
 * - The sandbox's ranges exist only in the cluster namespaces, where they would hide a network of the machine from the pods.
 */
import { type Socket, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { type Randomness, errorCodeOf, endAfter, isRecord, parseIpv4Range } from '@flotilla/base';
import { type StateDirectory, cidrsOverlap, replaceFile, routedNetworks } from '@flotilla/cluster';
import { readJson } from '@flotilla/linux';
import type { ClusterConfig } from './cluster-config.ts';

/** Range → the field of `network` that sets it. A start may end up with either runtime, so it has the ranges of both. */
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

const rangesFrom = (octet: number): Ranges => ({
  processPods: `127.${octet}.0.0/16`,
  processServices: `127.${octet + 1}.0.0/16`,
  loadBalancers: `127.${octet + 2}.0.0/16`,
  pods: '10.244.0.0/16',
  services: '10.96.0.0/16',
  nodes: '10.243.0.0/24',
});
const usual = rangesFrom(10);

export const isLoopbackRange = (cidr: string): boolean => cidr.startsWith('127.');

/** The config's ranges, and fixed ones for the rest. For a cluster that is only planned. */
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
  /** A sentence, without a full stop, for each range that has moved or is used despite a conflict. */
  readonly notices: readonly string[];
  readonly release: () => void;
}

/** A conflict never fails the start. */
export async function claimRanges(
  config: ClusterConfig,
  state: StateDirectory,
  randomness: Randomness,
): Promise<ClaimedRanges> {
  const [configured, kept] = [configuredRanges(config), keptRanges(config, state)];
  const routes = config.runtime === 'process' ? [] : await routedNetworks();
  const hasKeptPods = config.nodes.keepPods && existsSync(state.keptNamespaces);
  const locks = createLocks();
  const conflictOf = async (cidr: string): Promise<string | undefined> => {
    if (isLoopbackRange(cidr)) return (await locks.take(cidr)) ? undefined : "is in another running cluster's /16";
    const route = routes.find((one) => cidrsOverlap(cidr, one));
    return route && `overlaps this machine's route to ${route}`;
  };
  const chosen: Partial<Record<RangeName, string>> = { ...configured };
  const notices: string[] = [];

  const choose = async (name: RangeName): Promise<string> => {
    const isLoopback = isLoopbackRange(usual[name]);
    const fixed = configured[name] ?? (hasKeptPods && !isLoopback ? kept[name] : undefined);
    const spare = isLoopback ? loopbackCandidates(randomness) : sandboxCandidates(name);
    // A range that moves must not displace one that could stay.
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
    return await endAfter(error, [locks.release]);
  }
  return { ranges: { ...usual, ...chosen }, notices, release: locks.release };
}

/** Leaves the loopback ranges to the original of a copied state directory, even if that does not run now. */
export function disownRanges(config: ClusterConfig, state: StateDirectory): void {
  const kept = Object.entries(keptRanges(config, state));
  keepRanges(Object.fromEntries(kept.filter(([, cidr]) => !isLoopbackRange(cidr))), state);
}

function keepRanges(ranges: Partial<Ranges>, state: StateDirectory): void {
  replaceFile(state.ranges, `${JSON.stringify(ranges, [...names], 2)}\n`, { flush: true });
}

/** A range of nodes that hides no network of this machine, if there is one. */
export async function freeNodeRange(): Promise<string> {
  const routes = await routedNetworks();
  return sandboxCandidates('nodes').find((cidr) => !routes.some((route) => cidrsOverlap(cidr, route))) ?? usual.nodes;
}

function keptRanges({ name }: ClusterConfig, state: StateDirectory): Partial<Ranges> {
  const isRanges = (value: unknown): value is Partial<Ranges> =>
    isRecord(value) &&
    Object.values(value).every((cidr) => typeof cidr === 'string' && parseIpv4Range(cidr) !== undefined);
  if (existsSync(state.ranges)) return readJson(state.ranges, isRanges) ?? {};
  if (!existsSync(state.brain(''))) return {};
  // This state is older than the file. It has the ranges that the shipped configs had then.
  return { ...rangesFrom(name === 'single' ? 20 : name === 'cell' ? 30 : 10), services: '10.96.0.0/12' };
}

function networks(first: number, from: number, count: number): readonly string[] {
  return Array.from({ length: count }, (_, i) => `${first}.${from + i}.0.0/16`);
}

/** They begin at random, so that a stopped cluster's URLs seldom lead to another one. */
function loopbackCandidates(randomness: Randomness): readonly string[] {
  const all = networks(127, 33, 222);
  const start = Math.floor(randomness.next() * all.length);
  return [...all.slice(start), ...all.slice(0, start)];
}

/** A VPN may route all private networks, so the shared and the benchmarking address space follow them. */
function sandboxCandidates(name: RangeName): readonly string[] {
  const spare = [networks(10, 245, 10), networks(172, 24, 8), networks(100, 120, 8), networks(198, 18, 2)].flat();
  return [usual[name], ...(name === 'nodes' ? spare.map((cidr) => cidr.replace('/16', '/24')) : spare)];
}

const lockPort = 10_127;

/** The lock of 127.N.0.0/16 is a UDP socket at its first address: it holds against other users, and ends with its process. */
function createLocks() {
  const held = new Map<string, Socket>();
  return {
    async take(cidr: string): Promise<boolean> {
      const address = `127.${cidr.split('.')[1]}.0.0`;
      if (held.has(address)) return true;
      const socket = createSocket('udp4').unref();
      try {
        await once(socket.bind({ address, port: lockPort, exclusive: true }), 'listening');
        held.set(address, socket);
        return true;
      } catch (error) {
        socket.close();
        // macOS does not have these addresses, so nobody competes for them.
        return errorCodeOf(error) !== 'EADDRINUSE';
      }
    },
    release: (): void => held.forEach((socket) => socket.close()),
  };
}
