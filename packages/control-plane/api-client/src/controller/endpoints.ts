/** Serves the health and metrics endpoints of a controller over plain HTTP. */
import { type Logger, OperatingError, errorMessageOf } from '@flotilla/base';
import { type Metrics, createEndpoints, buildGauge, processMetrics } from '@flotilla/base/metrics';
import { startMetricsServer } from '../monitoring/metrics-server.ts';
import type { WebhookServer } from '../webhooks/server.ts';
import type { CacheGuard } from './cache-guard.ts';
import type { ReconcileHealth } from './health.ts';

/** The address on which a controller serves `/healthz`, `/livez`, `/readyz` and `/metrics`. */
export interface EndpointAddress {
  /** The address to listen on. Default: all addresses when running in a pod, and 127.0.0.1 otherwise. */
  readonly host?: string | undefined;
  /**
   * The port to listen on. Default: 8080 when running in a pod. Otherwise a free port is chosen and logged, so that
   * several replicas can share a machine.
   */
  readonly port?: number | undefined;
}

export const podEndpointPort = 8080;

const isInPod = (): boolean => Boolean(process.env['KUBERNETES_SERVICE_HOST']);

/** An empty host makes Node.js listen on all addresses, both IPv4 and IPv6 if the pod has both. */
export const defaultListenHost = (): string => (isInPod() ? '' : '127.0.0.1');

/**
 * The state of a controller replica. A standby that could lead reports itself as ready. Otherwise a rolling update would
 * deadlock: the new replica would wait for the old leader to exit, and the old leader is only stopped when the new
 * replica is ready.
 */
export type ReplicaState = 'standby' | 'syncing' | 'leading';

interface EndpointOptions extends EndpointAddress {
  readonly name: string;
  readonly metrics: Metrics;
  readonly state: () => ReplicaState;
  readonly health: ReconcileHealth;
  readonly guard: Pick<CacheGuard, 'problem'> | undefined;
  readonly webhooks: Pick<WebhookServer, 'problem'> | undefined;
  readonly logger: Logger;
}

/**
 * Starts the HTTP server for the controller's health and metrics endpoints.
 * @throws OperatingError `LISTEN_FAILED` if the server cannot listen on the address
 */
export async function serveEndpoints(options: EndpointOptions): Promise<{ close(): Promise<void> }> {
  const { name, metrics, state, webhooks, logger } = options;
  const { host = defaultListenHost(), port = isInPod() ? podEndpointPort : 0 } = options;
  metrics.collect(() => [
    ...processMetrics(),
    buildGauge('leader_election_master_status', '1 if this process leads the election.', [
      { labels: { name }, value: state() === 'standby' ? 0 : 1 },
    ]),
  ]);
  const readiness = () => [
    { name: 'informer-sync', problem: findCacheProblem(options) },
    ...(webhooks ? [{ name: 'webhooks', problem: webhooks.problem() }] : []),
  ];
  const liveness = () => [{ name: 'workers', problem: options.health.problem() }];
  const endpoints = createEndpoints({ metrics, liveness, readiness });
  try {
    const server = await startMetricsServer({ host, port, endpoints, secure: undefined, logger });
    logger.info('serving health and metrics', { ...(host !== '' && { host }), port: server.port });
    return server;
  } catch (cause) {
    const problem = `failed to serve health and metrics (${errorMessageOf(cause)})`;
    throw new OperatingError('LISTEN_FAILED', `${problem}: choose another port in the option "endpoints"`, { cause });
  }
}

/**
 * Only a refusal makes a replica with webhooks unready. A list may need the conversion webhook, which the API server
 * reaches only in ready pods.
 */
function findCacheProblem({ state, guard, webhooks }: EndpointOptions): string | undefined {
  if (state() === 'leading') return undefined;
  const problem = guard?.problem();
  if (webhooks) return problem?.isRefusal ? problem.message : undefined;
  return state() === 'syncing' ? 'the caches have not synced yet' : problem?.message;
}
