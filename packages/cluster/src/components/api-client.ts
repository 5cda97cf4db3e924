/** Flags and client lifecycle for the daemons that are clients of an API server. */
import { hostname } from 'node:os';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { type Logger, OperatingError, type OptionTable, type Running, endAfter, endAll } from '@flotilla/base';
import type { HealthServer } from '@flotilla/base/metrics';
import { type StartedDaemon, logLevelOption } from './component.ts';

export const clientFlags = {
  'api-transport': {
    kind: 'string',
    default: 'grpc',
    placeholder: 'NAME',
    help: "API server protocol: grpc, or rest for Kubernetes' own kube-apiserver",
    check: (value: string) =>
      value === 'grpc' || value === 'rest' ? undefined : `"${value}" is neither grpc nor rest`,
  },
  'log-level': logLevelOption,
} as const satisfies OptionTable;

/** For the scheduler and the controller manager. Other daemons use the built-in engine. */
export const grpcEngineFlag = {
  'grpc-engine': {
    kind: 'string',
    default: 'grpc-js',
    placeholder: 'NAME',
    help: "gRPC client: grpc-js, or builtin for Flotilla's own, which loads faster and uses less CPU",
    check: (value: string) =>
      value === 'grpc-js' || value === 'builtin' ? undefined : `"${value}" is neither grpc-js nor builtin`,
  },
} as const satisfies OptionTable;

export interface ClientOptions {
  readonly kubeconfig: string | undefined;
  readonly transport: string;
  /** Default: `builtin`. */
  readonly grpcEngine?: string;
  readonly fieldManager: string;
}

/** @throws OperatingError `INVALID_OPTIONS` without a kubeconfig, and whatever `start` throws */
export async function startWithClient(
  { kubeconfig, transport, grpcEngine, fieldManager }: ClientOptions,
  start: (client: ApiClient) => Promise<StartedDaemon>,
): Promise<StartedDaemon> {
  const server = await loadKubeconfig(requiredKubeconfig(kubeconfig));
  const client = createApiClient({
    ...server,
    transport: transportNamed(transport),
    grpcEngine: grpcEngine === 'grpc-js' ? grpcEngine : 'builtin',
    fieldManager,
  });
  return startOwning(client, start);
}

/** @throws OperatingError `INVALID_OPTIONS` */
export function requiredKubeconfig(kubeconfig: string | undefined): string {
  if (kubeconfig !== undefined) return kubeconfig;
  throw new OperatingError('INVALID_OPTIONS', '--kubeconfig is required: it has the API server and the credentials');
}

/** Narrows a validated `--api-transport`. */
export function transportNamed(flag: string): 'grpc' | 'rest' {
  return flag === 'rest' ? 'rest' : 'grpc';
}

/** Closes the client after the daemon, or when the daemon fails to start. */
export async function startOwning(
  client: ApiClient,
  start: (client: ApiClient) => Promise<StartedDaemon>,
): Promise<StartedDaemon> {
  const running = await start(client).catch((error: unknown) => endAfter(error, [() => client.close()]));
  const { stopped, ready, shutdownMs } = running;
  return { stopped, ready, shutdownMs, close: () => endAll([() => running.close(), () => client.close()]) };
}

/** Adds an HTTP server for health and metrics to a daemon. The daemon is closed if `serve` fails. */
export async function withHealth(
  running: Running,
  serve: () => Promise<HealthServer>,
  logger: Logger,
): Promise<Running> {
  const health = await serve().catch((error: unknown) => endAfter(error, [() => running.close()]));
  logger.info('health and metrics are served', { port: health.port });
  return { stopped: running.stopped, close: () => endAll([() => health.close(), () => running.close()]) };
}

/** The default identity in leader election. It is unique among the processes of a cluster. */
export function defaultIdentity(): string {
  return `${hostname()}_${process.pid}`;
}
