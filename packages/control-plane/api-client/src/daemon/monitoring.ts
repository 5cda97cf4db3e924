/**
 * Defines the monitoring flags of the scheduler, the controller manager, the proxy and the DNS server, and starts their
 * health and metrics servers.
 */
import { configMaps, gitVersion } from '@flotilla/api';
import { type ApiClient } from '../client/client.ts';
import { createApiClient } from '../client/open-client.ts';
import { createInformer } from '../informer/informer.ts';
import { nameKey } from '../client/keys.ts';
import { type SecureServing, startMetricsServer } from '../monitoring/metrics-server.ts';
import { createDelegatedAccess } from '../monitoring/delegated-access.ts';
import {
  type EndStep,
  type Logger,
  OperatingError,
  type OptionTable,
  type OptionValues,
  createTaskGroup,
  endAfter,
  endAll,
  markHandled,
  errorMessageOf,
  systemClock,
} from '@flotilla/base';
import { loadKubeconfig } from '@flotilla/base/kubeconfig';
import { readTextFile } from '@flotilla/base/text-file';
import {
  type CheckResult,
  type EndpointOptions,
  Metrics,
  buildInfo,
  createDebugPages,
  createEndpoints,
  buildGauge,
  processMetrics,
} from '@flotilla/base/metrics';
import { type FrontProxySettings, frontProxies, frontProxyNames, frontProxyOptionTable } from '@flotilla/wire';
import { type StartedDaemon, selfSignedCertificate } from '@flotilla/base/daemon';
import { metricsPorts } from './metrics-ports.ts';

const kubernetesNames = {
  scheduler: 'kube-scheduler',
  controllers: 'kube-controller-manager',
  proxy: 'kube-proxy',
  dns: 'dns',
};

const file = (help: string) => ({ kind: 'string', placeholder: 'FILE', help }) as const;

const headers = (flag: keyof typeof frontProxyOptionTable, usual: string) =>
  ({ kind: 'list', placeholder: 'NAME,…', help: frontProxyOptionTable[flag].help, default: [usual] }) as const;

export const monitoringFlags = {
  'secure-port': {
    kind: 'integer',
    placeholder: 'PORT',
    min: 0,
    max: 65_535,
    help: "Port for health and metrics over HTTPS; 0 disables it. Default: Kubernetes' port if --bind-address is set, else 0",
  },
  'bind-address': { kind: 'string', placeholder: 'IP', help: 'Address for --secure-port. Default: 0.0.0.0' },
  'tls-cert-file': file('Serving certificate for --secure-port. Default: a self-signed one'),
  'tls-private-key-file': file('Key of --tls-cert-file'),
  'client-ca-file': file(
    "CA that verifies client certificates at --secure-port. Default: the cluster's with --authentication-kubeconfig, else clients need a token",
  ),
  ...frontProxyOptionTable,
  'requestheader-username-headers': headers('requestheader-username-headers', 'X-Remote-User'),
  'requestheader-group-headers': headers('requestheader-group-headers', 'X-Remote-Group'),
  'requestheader-extra-headers-prefix': headers('requestheader-extra-headers-prefix', 'X-Remote-Extra-'),
  'authentication-kubeconfig': file('Kubeconfig for TokenReviews. Default: --kubeconfig'),
  'authorization-kubeconfig': file('Kubeconfig for SubjectAccessReviews. Default: --kubeconfig'),
  'health-address': {
    kind: 'string',
    placeholder: 'HOST:PORT',
    help: 'Address for health and metrics over plain HTTP, without authentication. Default: disabled',
    check: (value: string) =>
      /^.+:\d+$/u.test(value) ? undefined : `"${value}" is not an address like 127.0.0.1:10257`,
  },
} as const satisfies OptionTable;

type Flags = OptionValues<typeof monitoringFlags> & { readonly kubeconfig: string | undefined };

export interface Monitored extends Omit<EndpointOptions, 'metrics'> {
  readonly client: ApiClient;
  readonly logger: Logger;
  /** The name and current state of the daemon's leader election. Set only for a daemon that takes part in one. */
  readonly election?: { readonly name: string; isLeader(): boolean };
}

export interface Monitoring {
  /** The daemon's metrics registry. Undefined if the flags enable no monitoring port. */
  readonly metrics: Metrics | undefined;
  /**
   * Starts the health and metrics servers for a running daemon, and returns a daemon whose `close` also closes them. If
   * the servers fail to start, the daemon is closed.
   */
  serve(daemon: StartedDaemon, monitored: Monitored): Promise<StartedDaemon>;
}

/**
 * Reads the monitoring flags, and returns the metrics registry and a function that starts the servers.
 * @param usualPort the default secure port. Default: that of the same component in Kubernetes
 */
export function parseMonitoringFlags(
  flags: Flags,
  component: keyof typeof metricsPorts,
  usualPort: number = metricsPorts[component],
): Monitoring {
  const { 'bind-address': bindAddress, 'health-address': plainAddress } = flags;
  const securePort = flags['secure-port'] ?? (bindAddress === undefined ? 0 : usualPort);
  if (securePort === 0 && plainAddress === undefined)
    return { metrics: undefined, serve: (daemon) => Promise.resolve(daemon) };
  const metrics = new Metrics();
  metrics.collect(() => [...processMetrics(), buildInfo(gitVersion)]);
  return {
    metrics,
    async serve(daemon, { client, logger, election, ...served }) {
      if (election) metrics.collect(() => [leaderStatus(election)]);
      const plain = createEndpoints({ ...served, metrics });
      const name = kubernetesNames[component];
      const pages = createDebugPages({ name, version: gitVersion, flags, paths: [...plain.keys()] });
      // The flags are never shown without authentication.
      const authenticated = new Map(plain);
      for (const [path, respond] of pages) authenticated.set(path, { isPublic: false, respond });
      const ends: EndStep[] = [() => daemon.close()];
      const listen = async (host: string, port: number, secure?: SecureServing): Promise<void> => {
        const endpoints = secure ? authenticated : plain;
        const server = await startMetricsServer({ host, port, endpoints, secure, logger });
        ends.unshift(() => server.close());
        logger.info('health and metrics are served', { port: server.port });
      };
      try {
        const [, host, port] = /^\[?(.+?)\]?:(\d+)$/u.exec(plainAddress ?? '') ?? [];
        if (host !== undefined) await listen(host, Number(port));
        if (securePort !== 0)
          await listen(bindAddress ?? '0.0.0.0', securePort, await secureServing(flags, { client, logger }, ends));
      } catch (error) {
        return endAfter(error, ends);
      }
      return { stopped: daemon.stopped, ready: daemon.ready, close: () => endAll(ends) };
    },
  };
}

/** Returns a readiness check that fails until the daemon's informer caches have synced. */
export function syncedCheck(synced: Promise<void>): () => readonly CheckResult[] {
  let problem: string | undefined = 'the caches are not synced yet';
  markHandled(synced.then(() => (problem = undefined)));
  return () => [{ name: 'informer-sync', problem }];
}

function leaderStatus(election: NonNullable<Monitored['election']>) {
  const sample = { labels: { name: election.name }, value: election.isLeader() ? 1 : 0 };
  return buildGauge('leader_election_master_status', '1 if this process leads the election.', [sample]);
}

/**
 * Builds the TLS, authentication and authorization settings for `--secure-port`.
 * @param ends receives the cleanup steps for the API clients and informers opened here
 * @throws OperatingError `INVALID_OPTIONS` if a file cannot be read, or only one of certificate and key is set
 */
async function secureServing(
  flags: Flags,
  { client: own, logger }: Pick<Monitored, 'client' | 'logger'>,
  ends: EndStep[],
): Promise<SecureServing> {
  const clientOf = async (kubeconfig: string | undefined): Promise<ApiClient> => {
    if (kubeconfig === undefined || kubeconfig === flags.kubeconfig) return own;
    const client = createApiClient({ ...(await loadKubeconfig(kubeconfig)), transport: 'rest' });
    ends.push(() => client.close());
    return client;
  };
  const [certificate, key] = [readFlag(flags, 'tls-cert-file'), readFlag(flags, 'tls-private-key-file')];
  if ((certificate === undefined) !== (key === undefined)) {
    throw new OperatingError('INVALID_OPTIONS', '--tls-cert-file and --tls-private-key-file must be set together');
  }
  const authenticator = await clientOf(flags['authentication-kubeconfig']);
  const { authenticate } = createDelegatedAccess(authenticator, systemClock);
  const { allows } = createDelegatedAccess(await clientOf(flags['authorization-kubeconfig']), systemClock);
  return {
    keyPair: async () =>
      certificate !== undefined && key !== undefined ? { certificate, key } : selfSignedCertificate(),
    trusted: await trustedClients(flags, { client: authenticator, logger }, ends),
    access: { authenticate, allows },
  };
}

/**
 * Returns a function that provides the trusted client CA and the front proxy settings. If a flag is absent, the value
 * comes from the ConfigMap `extension-apiserver-authentication`, which the API server publishes. This is needed because
 * kubeadm passes neither CA to the scheduler.
 */
async function trustedClients(
  flags: Flags,
  { client, logger }: Pick<Monitored, 'client' | 'logger'>,
  ends: EndStep[],
): Promise<SecureServing['trusted']> {
  const clientCa = readFlag(flags, 'client-ca-file');
  const ca = readFlag(flags, 'requestheader-client-ca-file');
  const frontProxy = ca === undefined ? undefined : { ca, ...frontProxyNames(flags) };
  // Validate the settings here, so that a CA file without certificates fails at startup instead of at the first
  // connection.
  if (frontProxy) frontProxies(frontProxy, clientCa);
  if (flags['authentication-kubeconfig'] === undefined || (clientCa !== undefined && frontProxy))
    return () => ({ clientCa, frontProxy });
  const [namespace, name] = ['kube-system', 'extension-apiserver-authentication'];
  const informer = createInformer(client, configMaps, { namespace, fieldSelector: `metadata.name=${name}`, logger });
  const group = createTaskGroup();
  informer.start(group);
  ends.unshift(() => group.close());
  return () => {
    const data = informer.get(nameKey({ namespace, name }))?.data ?? {};
    return { clientCa: clientCa ?? data['client-ca-file'], frontProxy: frontProxy ?? publishedFrontProxy(data) };
  };
}

/**
 * Parses the front proxy settings that the API server publishes in a ConfigMap. Returns undefined if there are none or
 * if a list is malformed. A malformed list must not be treated as empty, because an empty list allows any name.
 */
function publishedFrontProxy(data: Readonly<Record<string, string>>): FrontProxySettings | undefined {
  const { 'requestheader-client-ca-file': ca, ...lists } = data;
  if (ca === undefined) return undefined;
  const flags = Object.keys(frontProxyOptionTable).map((flag) => [flag, namesIn(lists[flag] ?? '[]')] as const);
  if (flags.some(([, names]) => names === undefined)) return undefined;
  return { ca, ...frontProxyNames(Object.fromEntries(flags) as Parameters<typeof frontProxyNames>[0]) };
}

function namesIn(json: string): readonly string[] | undefined {
  try {
    const value: unknown = JSON.parse(json) ?? [];
    return Array.isArray(value) ? value.map(String) : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Reads the file that a flag names. Returns undefined if the flag is not set.
 * @throws OperatingError `INVALID_OPTIONS` if the file cannot be read
 */
export function readFlag<T extends string>(
  flags: Readonly<Partial<Record<T, string | undefined>>>,
  name: T,
): string | undefined {
  const path = flags[name];
  if (path === undefined) return undefined;
  try {
    return readTextFile(path);
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `--${name}: ${errorMessageOf(error)}`, { cause: error });
  }
}
