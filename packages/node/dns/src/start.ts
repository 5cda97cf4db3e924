/**
 * The DNS server of a cluster. Any number of servers may run, independently of each other.
 *
 * Promise: answers show the cluster as the server's caches have it, a moment after the API server. Losing the API server changes nothing:
 * the server continues to answer from the last known state.
 */
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type Logger, type Running, createTaskGroup, systemClock } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { followCluster } from './cluster/records.ts';
import { createZone } from './cluster/zone.ts';
import { type ForwarderOptions, createForwarder } from './upstream/forwarder.ts';
import { listen } from './server/listeners.ts';
import { withMetrics } from './server/metrics.ts';
import { createResponder } from './server/responder.ts';

export interface DnsOptions extends Pick<ForwarderOptions, 'servers' | 'serverPort' | 'hosts'> {
  /** The server does not close it. */
  readonly client: ApiClient;
  readonly address: string;
  /** 0 picks a free port. */
  readonly port: number;
  /** E.g. `cluster.local`. */
  readonly clusterDomain: string;
  /** Takes the server's metrics. Default: none are recorded. */
  readonly metrics?: Metrics | undefined;
  readonly logger: Logger;
  readonly clock?: Clock;
}

export interface Dns extends Running {
  readonly port: number;
  /** Resolves when the cluster's records are loaded. */
  readonly synced: Promise<void>;
}

/** Rejects with Node's own errors if it can't listen, e.g. code `EACCES`. */
export async function startDns(options: DnsOptions): Promise<Dns> {
  const { address, port, clusterDomain, metrics, logger, clock = systemClock } = options;
  const group = createTaskGroup();
  const records = followCluster(group, { client: options.client, clock, logger });
  const plain = createResponder(
    createZone(clusterDomain.toLowerCase(), records),
    createForwarder({ ...options, clock }),
    records.hasSynced,
  );
  const responder = metrics ? withMetrics(plain, { metrics, port, clock }) : plain;
  const listeners = await listen({ address, port, responder, logger }).catch(async (error: unknown) => {
    await group.close();
    throw error;
  });
  const close = async (): Promise<void> => {
    await listeners.close();
    await group.close();
  };
  let closing: Promise<void> | undefined;
  return {
    port: listeners.port,
    synced: records.synced,
    stopped: group.stopped,
    close: () => (closing ??= close()),
  };
}
