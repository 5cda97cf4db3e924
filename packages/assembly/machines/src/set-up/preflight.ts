/**
 * Contains the preflight checks that `init` and `join` run before they change anything. Each check returns a list of
 * problems, one sentence per problem.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { createConnection, createServer } from 'node:net';
import { join } from 'node:path';
import {
  OperatingError,
  cidrsOverlap,
  errorCodeOf,
  errorMessageOf,
  parseIpv4Range,
  timeoutSignal,
} from '@flotilla/base';
import { type ClusterSettings, type MachineRecord, type StateDirectory } from '@flotilla/cluster';
import { missingPackages } from '@flotilla/linux';
import { type NodePort, nodePorts, nodeTools } from '../requirements.ts';
import { machinePorts } from '../spec.ts';
import { overlappingRanges } from '../system/addresses.ts';
import { ownDirectories } from './clean.ts';

/** The earliest plausible time. A clock that shows a time before this release has never been set. */
const earliestMs = Date.UTC(2026, 0);
/**
 * The largest clock difference that `join` accepts. Leases and tokens rely on the clocks of different machines
 * agreeing.
 */
const maxClockSkewMs = 30_000;
const connectTimeoutMs = 5_000;

/**
 * Throws if the list of problems is not empty.
 * @throws OperatingError `PREFLIGHT_FAILED` with one problem per line
 */
export function throwOnProblems(problems: readonly string[]): void {
  if (problems.length > 0) throw new OperatingError('PREFLIGHT_FAILED', problems.join('\n'));
}

export function privilegeProblems(): readonly string[] {
  if (process.platform !== 'linux') return ['a cluster of machines needs Linux; `flotilla up` runs a local one here'];
  return process.getuid?.() === 0 ? [] : ['this command needs root: run it with sudo'];
}

export function toolProblems(): readonly string[] {
  const missing = missingPackages({ ...nodeTools, perl: 'perl-base' });
  return missing.length === 0 ? [] : [`programs are missing: install ${missing.join(', ')}`];
}

/**
 * Checks that a state directory that has no machine record contains neither another cluster's state nor user files that
 * `flotilla leave` would delete.
 */
export function directoryProblems(state: StateDirectory): readonly string[] {
  const { root, pki, running, kubeconfig } = state;
  if (existsSync(join(pki, 'ca.crt')) || existsSync(running)) {
    return [`${root} holds the state of another cluster: choose another --state-dir, or remove it`];
  }
  const hasContent = (path: string): boolean =>
    existsSync(path) && (!statSync(path).isDirectory() || readdirSync(path).length > 0);
  return [...ownDirectories(state), kubeconfig]
    .filter(hasContent)
    .map((path) => `${path} is not Flotilla's, and \`flotilla leave\` would delete it: choose another --state-dir`);
}

export function nameProblems(nodeName: string): readonly string[] {
  const label = '[a-z0-9]([-a-z0-9]*[a-z0-9])?';
  const isValid = nodeName.length <= 63 && new RegExp(`^${label}(\\.${label})*$`).test(nodeName);
  if (isValid && nodeName !== 'localhost') return [];
  return [`"${nodeName}" can't be a node's name: give --node-name a unique one of lower-case letters, digits and "-"`];
}

export function clockProblems(nowMs: number, skewMs = 0): readonly string[] {
  const advice = 'set it, for example with the package systemd-timesyncd and `timedatectl set-ntp true`';
  if (nowMs < earliestMs) return [`this machine's clock shows ${new Date(nowMs).toISOString()}: ${advice}`];
  if (Math.abs(skewMs) <= maxClockSkewMs) return [];
  return [`this machine's clock differs from the cluster's by ${Math.round(Math.abs(skewMs) / 1000)} s: ${advice}`];
}

export function settingsProblems({ podCidr, serviceCidr }: ClusterSettings): readonly string[] {
  const problem = (flag: string, cidr: string, maxPrefix: number): readonly string[] => {
    const isValid = (parseIpv4Range(cidr)?.size ?? 0) >= 2 ** (32 - maxPrefix);
    return isValid ? [] : [`${flag} ${cidr} is not an IPv4 range of /${maxPrefix} or larger`];
  };
  return [
    ...problem('--pod-cidr', podCidr, 23),
    ...problem('--service-cidr', serviceCidr, 27),
    ...(cidrsOverlap(podCidr, serviceCidr) ? [`--pod-cidr ${podCidr} overlaps --service-cidr ${serviceCidr}`] : []),
  ];
}

/** Checks that an existing cluster's ranges overlap none of this machine's networks, or of those on one interface. */
export async function overlapProblems(settings: ClusterSettings, link?: string): Promise<readonly string[]> {
  const overlaps = await overlappingRanges(settings, link);
  return overlaps.map((problem) => `${problem}: renumber that network, or create the cluster with other ranges`);
}

const tcp = (port: number, purpose: string): NodePort => ({ protocol: 'tcp', port, purpose });

export const memberPorts = [
  tcp(machinePorts.storeClients, "the store's clients"),
  tcp(machinePorts.storePeers, "the store's peers"),
];

/** Returns the ports that a machine with this role binds, excluding the ports of its store member. */
export function requiredMachinePorts(role: MachineRecord['role']): readonly NodePort[] {
  const api = role === 'server' ? [tcp(machinePorts.api, 'the API server')] : [];
  return [
    ...api,
    tcp(machinePorts.balancer, 'the API load balancer'),
    tcp(machinePorts.kubelet, 'the kubelet'),
    ...nodePorts(role),
  ];
}

export async function portProblems(ports: readonly NodePort[]): Promise<readonly string[]> {
  const free = await Promise.all(ports.map(isFree));
  return ports
    .filter((_, i) => !free[i])
    .map(
      ({ protocol, port, purpose }) =>
        `${protocol.toUpperCase()} port ${port}, for ${purpose}, is in use: \`ss -lnp --${protocol} sport = ${port}\` shows by what`,
    );
}

async function isFree({ protocol, port }: NodePort): Promise<boolean> {
  const socket = protocol === 'tcp' ? createServer().listen(port, '0.0.0.0') : createSocket('udp4').bind(port);
  try {
    await once(socket, 'listening');
    return true;
  } catch (error) {
    if (errorCodeOf(error) === 'EADDRINUSE') return false;
    throw error;
  } finally {
    socket.close();
  }
}

/**
 * Checks that a joining server can reach the store's ports on the existing server `host`. Returns a message for each
 * unreachable port.
 */
export async function storeReachProblems(host: string): Promise<readonly string[]> {
  const checks = memberPorts.map(async ({ port }) => {
    const problem = await connectProblem(host, port);
    return problem === undefined
      ? []
      : `TCP port ${port} of ${host} can't be reached (${problem}): open it between servers`;
  });
  return (await Promise.all(checks)).flat();
}

/** Tries to open a TCP connection within 5 s. Resolves to the reason for the failure, or to undefined on success. */
export function connectProblem(host: string, port: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createConnection({ host, port, timeout: connectTimeoutMs });
    const end = (problem?: string): void => {
      socket.destroy();
      resolve(problem);
    };
    socket.once('connect', () => end()).once('timeout', () => end('timed out'));
    socket.once('error', (error) => end(errorCodeOf(error) ?? errorMessageOf(error)));
  });
}

/**
 * Checks that the other store members can reach this machine's peer port, by waiting for one of them to connect. Call
 * it after this machine's member has been added to the store, but before that member starts.
 */
export async function peerReachProblems(address: string, signal: AbortSignal): Promise<readonly string[]> {
  const { storePeers: port } = machinePorts;
  const server = createServer((socket) => socket.destroy()).listen(port, address);
  const timeout = timeoutSignal(2 * connectTimeoutMs);
  try {
    await once(server, 'connection', { signal: AbortSignal.any([signal, timeout]) });
    return [];
  } catch (error) {
    if (!timeout.aborted) throw error;
    return [`the other servers can't reach TCP port ${port} of ${address}: open it, or give another --address`];
  } finally {
    server.close();
  }
}
