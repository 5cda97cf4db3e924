/** Flags and client lifecycle for the daemons that are clients of an API server. */
import { hostname } from 'node:os';
import {
  type ApiClient,
  type ApiClientOptions,
  type RenewableClient,
  createApiClient,
  createRenewableClient,
} from '@flotilla/api-client';
import { clientMetrics } from '@flotilla/api-client/monitoring';
import { OperatingError, type OptionTable, type OptionValues, durationMs, endAfter, endAll } from '@flotilla/base';
import { type KubeconfigOptions, followKubeconfig, loadKubeconfig } from '@flotilla/base/kubeconfig';
import type { Metrics } from '@flotilla/base/metrics';
import { type StartedDaemon, logLevelOption } from '../manager/component.ts';

export const clientFlags = {
  'api-transport': {
    kind: 'string',
    default: 'auto',
    placeholder: 'NAME',
    help: 'API server protocol: grpc, rest, or auto (grpc, but rest with kube-apiserver)',
    check: (value: string) =>
      transportNamed(value) === value ? undefined : `"${value}" is not one of auto, grpc, rest`,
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

/** For the scheduler and the controller manager. */
export const leaseDurationFlag = {
  'leader-elect-lease-duration': {
    kind: 'string',
    placeholder: 'DURATION',
    help: 'Time after the leader dies until another may take over. Default: 15s, unless a --config says otherwise',
    check: (value: string) =>
      (durationMs(value) ?? 0) >= 2_000 ? undefined : `"${value}" is not a duration of at least 2s, like 15s`,
  },
} as const satisfies OptionTable;

export function parseLeaseSeconds(flags: OptionValues<typeof leaseDurationFlag>): number | undefined {
  const ms = durationMs(flags['leader-elect-lease-duration'] ?? '');
  return ms === undefined ? undefined : Math.ceil(ms / 1_000);
}

export interface ClientOptions {
  readonly kubeconfig: string | undefined;
  readonly transport: string;
  /** Default: `builtin`. */
  readonly grpcEngine?: string;
  readonly fieldManager: string;
  /** A term ends with its connection, so a candidate keeps its first certificate. Default: the client follows its kubeconfig. */
  readonly campaigns?: true;
  /** Takes the client's metrics. Default: none are recorded. */
  readonly metrics?: Metrics | undefined;
}

/** @throws OperatingError `INVALID_OPTIONS` without a kubeconfig, and whatever `start` throws */
export async function startWithClient(
  { kubeconfig, transport, grpcEngine, fieldManager, campaigns, metrics }: ClientOptions,
  start: (client: ApiClient, options: ApiClientOptions) => Promise<StartedDaemon>,
): Promise<StartedDaemon> {
  const file = requiredKubeconfig(kubeconfig);
  const server = await loadKubeconfig(file);
  const options = {
    ...server,
    transport: transportNamed(transport),
    grpcEngine: grpcEngine === 'grpc-js' ? grpcEngine : 'builtin',
    fieldManager,
    onCall: metrics && clientMetrics(metrics, server.server),
  } as const;
  return startOwning(
    campaigns ? createApiClient(options) : withCertificateRenewal(file, server, createRenewableClient(options)),
    (client) => start(client, options),
  );
}

/** Returns the client, which from now on takes over each renewed certificate of its kubeconfig. */
export function withCertificateRenewal(
  kubeconfig: string,
  loaded: KubeconfigOptions,
  { client, renew }: RenewableClient,
): ApiClient {
  const timer = followKubeconfig(kubeconfig, loaded, renew);
  return {
    ...client,
    close() {
      timer?.cancel();
      client.close();
    },
  };
}

/** @throws OperatingError `INVALID_OPTIONS` */
export function requiredKubeconfig(kubeconfig: string | undefined): string {
  if (kubeconfig !== undefined) return kubeconfig;
  throw new OperatingError('INVALID_OPTIONS', '--kubeconfig is required: it has the API server and the credentials');
}

/** Narrows a validated `--api-transport`. */
export function transportNamed(flag: string): ApiClientOptions['transport'] {
  return flag === 'grpc' || flag === 'rest' ? flag : 'auto';
}

/** Closes the client after the daemon, or when the daemon fails to start. */
export async function startOwning(
  client: ApiClient,
  start: (client: ApiClient) => Promise<StartedDaemon>,
): Promise<StartedDaemon> {
  const running = await start(client).catch((error: unknown) => endAfter(error, [() => client.close()]));
  const { stopped, ready, shutdownMs, prepareToClose, accept, shared } = running;
  const close = (): Promise<void> => endAll([() => running.close(), () => client.close()]);
  return { stopped, ready, shutdownMs, prepareToClose, accept, shared, close };
}

/** The default identity in leader election. It is unique among the processes of a cluster. */
export function defaultIdentity(): string {
  return `${hostname()}_${process.pid}`;
}
