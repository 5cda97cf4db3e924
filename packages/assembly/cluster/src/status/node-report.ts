/** The answer of a kubelet at `/flotilla/report`. The kubelet only measures; the one who asks decides what is wrong. */
import type { ProcessorReport } from '@flotilla/api-client/renewal';
import { isRecord } from '@flotilla/base';
import type { ProbeFailure, ProbeTargets } from '@flotilla/network';

/** Bytes or inodes. */
export interface DiskAmount {
  readonly available: number;
  readonly capacity: number;
  /** The kubelet evicts pods when less than this is available. */
  readonly evictsBelow: number;
}

export interface DiskReport {
  /** A directory of the node on this file system. */
  readonly path: string;
  readonly bytes: DiskAmount;
  /** The capacity is 0 on a file system without a limit. */
  readonly inodes: DiskAmount;
  readonly isReadOnly: boolean;
}

export type NetworkReport =
  | { readonly type: 'probed'; readonly failures: readonly ProbeFailure[]; readonly missingTables: readonly string[] }
  /** With the process runtime, pods use the machine's own network. */
  | { readonly type: 'none' }
  /** Flotilla does not attach this node's pods, so the node has no probe namespace. */
  | { readonly type: 'foreign' }
  | { readonly type: 'failed'; readonly reason: string };

export interface NodeReport {
  readonly disks: readonly DiskReport[];
  /** Absent in the kubelet's first seconds, and where the kernel does not tell. */
  readonly processor?: ProcessorReport | undefined;
  readonly network: NetworkReport;
}

export interface ReportRequest extends ProbeTargets {
  /** Whether the cluster has a NetworkPolicy, so that the node needs their table. */
  readonly hasPolicies: boolean;
  /** The time after which the kubelet gives up on the network, and answers with the rest. */
  readonly timeoutMs: number;
}

const maxTargets = 1_000;
const maxTimeoutMs = 600_000;

export function formatReportRequest({ servers, peers, silentPeers, hasPolicies, timeoutMs }: ReportRequest): string {
  return `servers=${servers.join()}&peers=${peers.join()}&silentPeers=${silentPeers.join()}&hasPolicies=${hasPolicies}&timeoutMs=${Math.round(timeoutMs)}`;
}

/** Leaves out the targets that are not IPv4 addresses. */
export function parseReportRequest(query: URLSearchParams): ReportRequest {
  const list = (name: string, pattern: RegExp): readonly string[] =>
    (query.get(name) ?? '').split(',', maxTargets).filter((target) => pattern.test(target));
  const address = /^(\d{1,3}\.){3}\d{1,3}$/;
  return {
    servers: list('servers', /^(\d{1,3}\.){3}\d{1,3}:([1-5]?\d{1,4}|6[0-4]\d{3}|65[0-4]\d\d|655[0-2]\d|6553[0-5])$/),
    peers: list('peers', address),
    silentPeers: list('silentPeers', address),
    hasPolicies: query.get('hasPolicies') === 'true',
    timeoutMs: Math.min(Math.max(Number(query.get('timeoutMs')) || 10_000, 1), maxTimeoutMs),
  };
}

/** A node may have been taken over, and its answer must not break the checks of the others. */
export function isNodeReport(value: unknown): value is NodeReport {
  if (!isRecord(value)) return false;
  const { disks, processor, network } = value;
  return (
    isListOf(disks, isDisk) &&
    (processor === undefined || hasFields(processor, 'number', ['periodMs', 'ranMs', 'waitedMs'])) &&
    isNetwork(network)
  );
}

function isListOf(value: unknown, isItem: (item: unknown) => boolean): boolean {
  return Array.isArray(value) && value.every(isItem);
}

function hasFields(value: unknown, type: 'number' | 'string', names: readonly string[]): boolean {
  return isRecord(value) && names.every((name) => typeof value[name] === type);
}

function isDisk(value: unknown): boolean {
  const isAmount = (amount: unknown): boolean => hasFields(amount, 'number', ['available', 'capacity', 'evictsBelow']);
  return isRecord(value) && typeof value['path'] === 'string' && isAmount(value['bytes']) && isAmount(value['inodes']);
}

function isNetwork(value: unknown): boolean {
  if (!isRecord(value)) return false;
  if (value['type'] === 'failed') return typeof value['reason'] === 'string';
  if (value['type'] !== 'probed') return value['type'] === 'none' || value['type'] === 'foreign';
  return (
    isListOf(value['failures'], (failure) => hasFields(failure, 'string', ['target', 'reason'])) &&
    isListOf(value['missingTables'], (table) => typeof table === 'string')
  );
}
