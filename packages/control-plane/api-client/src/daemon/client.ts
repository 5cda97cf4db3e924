/** Defines the flags shared by daemons that are clients of an API server, and opens and closes their API client. */
import { hostname } from 'node:os';
import { type ApiClient, type ApiClientOptions } from '../client/client.ts';
import { type RenewableClient, createApiClient, createRenewableClient } from '../client/open-client.ts';
import { clientMetrics } from '../monitoring/client-metrics.ts';
import { OperatingError, type OptionTable, type OptionValues, durationMs, endAfter, endAll } from '@flotilla/base';
import { type KubeconfigOptions, followKubeconfig, loadKubeconfig } from '@flotilla/base/kubeconfig';
import type { Metrics } from '@flotilla/base/metrics';
import { type StartedDaemon, logLevelOption } from '@flotilla/base/daemon';
import { callObserver } from './call-observer.ts';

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

/** The `--as` flag of the proxy and the DNS server. */
export const impersonationFlag = {
  as: { kind: 'string', placeholder: 'USER', help: "Use this user's rights instead of those of the kubeconfig's user" },
} as const satisfies OptionTable;

/**
 * The `--grpc-engine` flag of the scheduler and the controller manager. Other daemons always use the built-in gRPC
 * engine.
 */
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

/** The `--leader-elect-lease-duration` flag of the scheduler and the controller manager. */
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

export interface ClientOptions extends Pick<ApiClientOptions, 'spreadsWrites'> {
  readonly kubeconfig: string | undefined;
  readonly impersonatedUser?: string | undefined;
  readonly transport: string;
  /** The gRPC implementation to use: `grpc-js` or `builtin`. Default: `builtin`. */
  readonly grpcEngine?: string;
  readonly fieldManager: string;
  /**
   * Set if the daemon takes part in leader election. Its client then keeps its first certificate, because reconnecting
   * would end its leadership. By default, the client switches to each renewed certificate in its kubeconfig.
   */
  readonly campaigns?: true;
  /** The registry in which the client's request metrics are recorded. Default: no metrics are recorded. */
  readonly metrics?: Metrics | undefined;
}

/**
 * Creates an API client from the kubeconfig and passes it to `start`. The client is closed together with the daemon.
 * Errors from `start` are rethrown.
 * @throws OperatingError `INVALID_OPTIONS` if no kubeconfig is given
 */
export async function startWithClient(
  {
    kubeconfig,
    impersonatedUser,
    transport,
    grpcEngine,
    fieldManager,
    campaigns,
    metrics,
    spreadsWrites,
  }: ClientOptions,
  start: (client: ApiClient, options: ApiClientOptions) => Promise<StartedDaemon>,
): Promise<StartedDaemon> {
  const file = requiredKubeconfig(kubeconfig);
  const server = await loadKubeconfig(file);
  const options = {
    ...server,
    impersonatedUser,
    transport: transportNamed(transport),
    grpcEngine: grpcEngine === 'grpc-js' ? grpcEngine : 'builtin',
    fieldManager,
    spreadsWrites,
    onCall: callObserver(fieldManager, metrics && clientMetrics(metrics, server.server)),
  } as const;
  return startOwning(
    campaigns ? createApiClient(options) : withCertificateRenewal(file, server, createRenewableClient(options)),
    (client) => start(client, options),
  );
}

/** Returns a client that watches its kubeconfig file and switches to the new certificate after each renewal. */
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

/**
 * Returns the value of `--kubeconfig`.
 * @throws OperatingError `INVALID_OPTIONS` if the flag is not set
 */
export function requiredKubeconfig(kubeconfig: string | undefined): string {
  if (kubeconfig !== undefined) return kubeconfig;
  throw new OperatingError('INVALID_OPTIONS', '--kubeconfig is required: it has the API server and the credentials');
}

/** Converts the already validated value of `--api-transport` to the transport type. */
export function transportNamed(flag: string): ApiClientOptions['transport'] {
  return flag === 'grpc' || flag === 'rest' ? flag : 'auto';
}

/**
 * Starts a daemon that takes ownership of `client`. The client is closed after the daemon closes, or if the daemon
 * fails to start.
 */
export async function startOwning(
  client: ApiClient,
  start: (client: ApiClient) => Promise<StartedDaemon>,
): Promise<StartedDaemon> {
  const running = await start(client).catch((error: unknown) => endAfter(error, [() => client.close()]));
  const { stopped, ready, shutdownMs, prepareToClose, accept } = running;
  const close = (): Promise<void> => endAll([() => running.close(), () => client.close()]);
  return { stopped, ready, shutdownMs, prepareToClose, accept, close };
}

/** Returns the default identity for leader election, which is unique among the processes of a cluster. */
export function defaultIdentity(): string {
  return `${hostname()}_${process.pid}`;
}
