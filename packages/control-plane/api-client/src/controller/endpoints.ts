/** The health and metrics endpoints of a controller, over plain HTTP. */
import { type Logger, OperatingError, errorMessageOf } from '@flotilla/base';
import { type Metrics, createEndpoints, buildGauge, processMetrics } from '@flotilla/base/metrics';
import { startMetricsServer } from '../monitoring/metrics-server.ts';

/** The address of `/healthz`, `/livez`, `/readyz` and `/metrics`. */
export interface EndpointAddress {
  /** Default: all addresses in a pod, and 127.0.0.1 elsewhere. */
  readonly host?: string | undefined;
  /** Default: 8080 in a pod. Elsewhere a free port, which is logged, so that several replicas can share a machine. */
  readonly port?: number | undefined;
}

/** A standby is ready: otherwise a rolling update would wait for the old leader, which waits for the update. */
export type ReplicaState = 'standby' | 'syncing' | 'leading';

interface EndpointOptions extends EndpointAddress {
  readonly name: string;
  readonly metrics: Metrics;
  readonly state: () => ReplicaState;
  readonly logger: Logger;
}

/** @throws OperatingError code `LISTEN_FAILED` */
export async function serveEndpoints(options: EndpointOptions): Promise<{ close(): Promise<void> }> {
  const isInPod = Boolean(process.env['KUBERNETES_SERVICE_HOST']);
  // Node takes an empty host as all addresses, of both IP families where the pod has them.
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
  const endpoints = createEndpoints({ metrics, readiness });
  try {
    const server = await startMetricsServer({ host, port, endpoints, secure: undefined, logger });
    logger.info('serving health and metrics', { ...(host !== '' && { host }), port: server.port });
    return server;
  } catch (cause) {
    const problem = `failed to serve health and metrics (${errorMessageOf(cause)})`;
    throw new OperatingError('LISTEN_FAILED', `${problem}: choose another port in the option "endpoints"`, { cause });
  }
}
