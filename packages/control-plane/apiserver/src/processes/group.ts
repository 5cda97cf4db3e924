/**
 * Defines how the processes of one API server work together. The _primary_ owns the port, and starts _workers_ while it
 * is busy. A worker is a whole API server that serves only the connections that the primary hands over.
 */
import type { Socket } from 'node:net';
import type { StatusReport } from '@flotilla/api';
import type { Metric } from '@flotilla/base/metrics';
import type { AuditLog, AuditLogOwner } from '../audit/log-file.ts';
import type { ManifestFiles, Reading } from '../config/file-source.ts';
import type { Marks } from './shared-marks.ts';

/** Offers a connection to another process, and resolves to true if that has taken it. */
export type HandOver = (
  socket: Socket,
  details: { readonly received: Buffer; readonly maxPerClient: number | undefined },
) => Promise<boolean> | false;

/** The services that one process needs from the others. */
export interface ProcessGroup {
  /** Returns the number of processes. Each grants a user that fraction of the user's limits. */
  size(): number;
  /** Returns the metrics of all processes. */
  metrics(): Promise<readonly Metric[]>;
  readonly marks: Marks;
  /** Present in the primary, which learns from this call that it is not idle. */
  readonly onRequest?: () => void;
  /** Present in the primary. */
  readonly handOver?: HandOver;
  /** Present in the primary. Sends the current static admission manifests to the workers. */
  readonly shareManifests?: () => void;
  /** Present in the primary. Resolves when no worker writes to a rotated audit log any more. */
  readonly awaitAuditWriters?: () => Promise<void>;
  /** Present in a worker. */
  readonly primary?: {
    /** The `host:port` of the primary. */
    readonly address: string;
    readonly auditLog: AuditLogOwner;
  };
}

/** The services that a running process offers to the others. */
export interface GroupMember {
  metrics(): Promise<readonly Metric[]>;
  readonly auditLog: AuditLog | undefined;
  /** Returns the files of each plugin's static admission manifests. */
  manifests(): readonly ManifestFiles[];
  countConnections(): number;
  /** Makes clients open new connections for their further requests. No request is interrupted. */
  shedConnections(protocols: 'http1' | 'all'): void;
}

export type PrimaryFunctions = {
  readonly metrics: () => Promise<readonly Metric[]>;
  readonly reading: () => { readonly reading: Reading; readonly number: number };
  readonly writeAuditPipe: (line: string) => Promise<void> | undefined;
  readonly countAuditLoss: () => void;
  readonly rotateAuditLog: () => Promise<void> | undefined;
  readonly checkCluster: () => Promise<StatusReport> | undefined;
};

export type WorkerFunctions = {
  readonly metrics: () => Promise<readonly Metric[]>;
  readonly adoptManifests: (all: readonly ManifestFiles[]) => Promise<void>;
  readonly resize: (size: number) => void;
  readonly shedConnections: GroupMember['shedConnections'];
  readonly report: () => { readonly load: number; readonly connections: number };
};

/** Returns a function that returns the fraction of the time since its last call in which the event loop was working. */
export function createLoadMeter(): () => number {
  let last = performance.eventLoopUtilization();
  return () => {
    const before = last;
    last = performance.eventLoopUtilization();
    return performance.eventLoopUtilization(last, before).utilization;
  };
}
