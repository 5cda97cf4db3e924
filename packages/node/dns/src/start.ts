/**
 * Starts the DNS server of a cluster. Any number of servers may run, independently of each other.
 *
 * Responses reflect the server's informer caches, which lag slightly behind the API server. If the API server becomes
 * unreachable, the DNS server continues to answer from the last known state.
 */
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type Logger, type Running, createTaskGroup, systemClock, within } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { followCluster } from './cluster/records.ts';
import { createZone } from './cluster/zone.ts';
import { type ForwarderOptions, createForwarder } from './upstream/forwarder.ts';
import { listen } from './server/listeners.ts';
import { withMetrics } from './server/metrics.ts';
import { createResponder } from './server/responder.ts';

interface DnsOptions extends Pick<ForwarderOptions, 'servers' | 'serverPort' | 'hosts'> {
  /** The API client. The caller must close it, because the DNS server does not. */
  readonly client: ApiClient;
  readonly address: string;
  /** The UDP and TCP port to listen on. 0 picks a free port. */
  readonly port: number;
  /** The cluster domain, e.g. `cluster.local`. */
  readonly clusterDomain: string;
  /** The registry in which the server records its metrics. Default: no metrics are recorded. */
  readonly metrics?: Metrics | undefined;
  readonly logger: Logger;
  readonly clock?: Clock;
}

export interface Dns extends Running {
  readonly port: number;
  /** Resolves when the cluster's records are loaded. */
  readonly synced: Promise<void>;
}

/**
 * How long the server waits for the cluster's records before it listens without them, and only forwards queries. It is
 * more patient with an API server that is slow than with one that fails.
 */
const syncWaitMs = { failing: 3_000, slow: 30_000 };

/** Starts the DNS server. If it cannot listen, it rejects with a Node.js system error, e.g. `EACCES`. */
export async function startDns(options: DnsOptions): Promise<Dns> {
  const { address, port, clusterDomain, metrics, logger, clock = systemClock } = options;
  const group = createTaskGroup();
  const failed = new AbortController();
  const records = followCluster(group, { client: options.client, clock, logger, onFailure: () => failed.abort() });
  const plain = createResponder(
    createZone(clusterDomain.toLowerCase(), records),
    createForwarder({ ...options, clock }),
    records.hasSynced,
  );
  const responder = metrics ? withMetrics(plain, { metrics, port, clock }) : plain;
  // While its port is closed, the Service proxy sends queries to other DNS servers, which is better than SERVFAIL.
  await within(records.synced, { clock, timeoutMs: syncWaitMs.failing, signal: group.signal });
  await within(records.synced, { clock, timeoutMs: syncWaitMs.slow, signal: failed.signal });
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
