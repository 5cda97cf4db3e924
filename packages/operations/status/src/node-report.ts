/**
 * Defines the request and response of the kubelet's `/flotilla/report` endpoint. The kubelet only reports measurements;
 * the caller decides what is a problem.
 */
import type { ProcessorReport } from '@flotilla/api-client/renewal';
import { isRecord } from '@flotilla/base';
import type { ProbeFailure, ProbeTargets } from '@flotilla/network';

/** The free and total amount of one disk resource, counted in either bytes or inodes. */
export interface DiskAmount {
  readonly available: number;
  readonly capacity: number;
  /** The eviction threshold: the kubelet evicts pods when `available` drops below this amount. */
  readonly evictsBelow: number;
}

export interface DiskReport {
  /** One of the node's directories that is on this file system. It identifies the disk in messages. */
  readonly path: string;
  readonly bytes: DiskAmount;
  /** The file system's inodes. The capacity is 0 if it has no inode limit. */
  readonly inodes: DiskAmount;
  readonly isReadOnly: boolean;
}

export type NetworkReport =
  | {
      readonly type: 'probed';
      readonly failures: readonly ProbeFailure[];
      readonly missingTables: readonly string[];
      /** Whether the node's name servers answer or, on a machine, have answered since the kubelet started. Absent if they were not asked. */
      readonly hadUpstream?: boolean | undefined;
    }
  /** There is no pod network to probe, because pods of the process runtime use the machine's network. */
  | { readonly type: 'none' }
  /**
   * The pod network was not probed. Flotilla does not manage it, so the node has no network namespace from which to
   * send probes.
   */
  | { readonly type: 'foreign' }
  | { readonly type: 'failed'; readonly reason: string };

export interface WriteReport {
  readonly failures: readonly { readonly path: string; readonly reason: string }[];
  /** False if a slow disk has kept some directories from being tried. */
  readonly isComplete: boolean;
}

export interface NodeReport {
  readonly writes?: WriteReport;
  /** The node's wall clock. */
  readonly nowMs?: number;
  readonly disks: readonly DiskReport[];
  /**
   * The kubelet's recent CPU use and CPU wait time. Absent in the first seconds after the kubelet starts, and if the
   * kernel does not provide the data.
   */
  readonly processor?: ProcessorReport | undefined;
  readonly network: NetworkReport;
}

export interface ReportRequest extends ProbeTargets {
  /** Whether the cluster has any NetworkPolicy. If so, the node must have the nftables table for NetworkPolicies. */
  readonly hasPolicies: boolean;
  /** The timeout for the network probe. After it, the kubelet responds with the rest of the report. */
  readonly timeoutMs: number;
}

export const addressAndPort = /^(\d{1,3}\.){3}\d{1,3}:([1-5]?\d{1,4}|6[0-4]\d{3}|65[0-4]\d\d|655[0-2]\d|6553[0-5])$/;
const maxTargets = 1_000;
const maxTimeoutMs = 600_000;

export function formatReportRequest({ servers, peers, silentPeers, hasPolicies, timeoutMs }: ReportRequest): string {
  return `servers=${servers.join()}&peers=${peers.join()}&silentPeers=${silentPeers.join()}&hasPolicies=${hasPolicies}&timeoutMs=${Math.round(timeoutMs)}`;
}

/** Parses the query of a report request. Probe targets that are not IPv4 addresses are dropped. */
export function parseReportRequest(query: URLSearchParams): ReportRequest {
  const list = (name: string, pattern: RegExp): readonly string[] =>
    (query.get(name) ?? '').split(',', maxTargets).filter((target) => pattern.test(target));
  const address = /^(\d{1,3}\.){3}\d{1,3}$/;
  return {
    servers: list('servers', addressAndPort),
    peers: list('peers', address),
    silentPeers: list('silentPeers', address),
    hasPolicies: query.get('hasPolicies') === 'true',
    timeoutMs: Math.min(Math.max(Number(query.get('timeoutMs')) || 10_000, 1), maxTimeoutMs),
  };
}

/**
 * Validates the shape of a kubelet's report. A compromised node could send anything, and that must not break the checks
 * of the other nodes.
 */
export function isNodeReport(value: unknown): value is NodeReport {
  if (!isRecord(value)) return false;
  const { disks, processor, network, writes } = value;
  return (
    (writes === undefined ||
      (isRecord(writes) && isListOf(writes['failures'], (one) => hasFields(one, 'string', ['path', 'reason'])))) &&
    ['undefined', 'number'].includes(typeof value['nowMs']) &&
    isListOf(disks, isDisk) &&
    (processor === undefined || hasFields(processor, 'number', ['periodMs', 'ranMs', 'waitedMs'])) &&
    isNetwork(network)
  );
}

export function isListOf(value: unknown, isItem: (item: unknown) => boolean): boolean {
  return Array.isArray(value) && value.every(isItem);
}

export function hasFields(value: unknown, type: 'number' | 'string', names: readonly string[]): boolean {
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
