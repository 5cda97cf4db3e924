/** Serves the health and metrics endpoints of a controller over plain HTTP. */
import { type Logger, OperatingError, errorMessageOf } from '@flotilla/base';
import { type Metrics, createEndpoints, buildGauge, processMetrics } from '@flotilla/base/metrics';
import { startMetricsServer } from '../monitoring/metrics-server.ts';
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

/**
 * The state of a controller replica. A standby reports itself as ready. Otherwise a rolling update would deadlock: the
 * new replica would wait for the old leader to exit, and the old leader is only stopped when the new replica is ready.
 */
export type ReplicaState = 'standby' | 'syncing' | 'leading';

interface EndpointOptions extends EndpointAddress {
  readonly name: string;
  readonly metrics: Metrics;
  readonly state: () => ReplicaState;
  readonly health: ReconcileHealth;
  readonly logger: Logger;
}

/**
 * Starts the HTTP server for the controller's health and metrics endpoints.
 * @throws OperatingError `LISTEN_FAILED` if the server cannot listen on the address
 */
export async function serveEndpoints(options: EndpointOptions): Promise<{ close(): Promise<void> }> {
  const isInPod = Boolean(process.env['KUBERNETES_SERVICE_HOST']);
  // An empty host makes Node.js listen on all addresses, both IPv4 and IPv6 if the pod has both.
  const { name, metrics, state, logger, host = isInPod ? '' : '127.0.0.1', port = isInPod ? 8080 : 0 } = options;
  metrics.collect(() => [
    ...processMetrics(),
    buildGauge('leader_election_master_status', '1 if this process leads the election.', [
      { labels: { name }, value: state() === 'standby' ? 0 : 1 },
    ]),
  ]);
  const readiness = () => [
    { name: 'informer-sync', problem: state() === 'syncing' ? 'the caches have not synced yet' : undefined },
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
