/**
 * Defines the `flotilla kubelet` daemon: it validates the flags, opens the API client and the container runtime, and
 * starts the kubelet.
 */
import { readFile } from 'node:fs/promises';
import { isIPv6 } from 'node:net';
import { hostname } from 'node:os';
import { dirname, resolve } from 'node:path';
import { readTextFile } from '@flotilla/base/text-file';
import { networkReport } from '@flotilla/api';
import {
  type Clock,
  type EndStep,
  type Logger,
  OperatingError,
  type OptionTable,
  type OptionValues,
  type ResolverSettings,
  endAfter,
  endAll,
  followFile,
  errorMessageOf,
  parseIpRange,
  parseResolverFile,
} from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import { type KubeletOptions, startKubelet } from '../kubelet.ts';
import { type KubeletTls } from '../server/kubelet-server.ts';
import { allowedSysctlsProblem } from '../container/config/sysctls.ts';
import { awaitPodCidr } from '../node/pod-cidr.ts';
import { evictionSettings } from '../eviction/thresholds.ts';
import { imageGcLimits } from '../node/image-gc.ts';
import { kubeletOptions } from '../options.ts';
import { parseReserved } from '../node/allocatable.ts';
import { shutdownPeriods } from '../shutdown/node-shutdown.ts';
import { daemonOomScore, setOwnOomScore } from '@flotilla/linux';
import {
  type NetworkChoice,
  chooseNetwork,
  defaultPolicyReportFile,
  startNetworkReport,
  writeCniConfig,
} from '@flotilla/network';
import { readRegistrySettings } from '@flotilla/oci';
import {
  type Daemon,
  type StartedDaemon,
  parseLogLevel,
  selfSignedCertificate,
  tuneForKubelet,
} from '@flotilla/base/daemon';
import { clientFlags, startOwning } from '@flotilla/api-client/daemon';
import { readImageServers } from './image-servers.ts';
import { type NodeClient, openNodeClient } from './client.ts';
import { type RuntimeChoice, defaultSandboxCidr, openRuntime, recordRuntimeChoice } from './runtime.ts';
import { serveShutdown } from './shutdown.ts';
import type { NodeRuntime } from '@flotilla/cri';

const table = { ...kubeletOptions, ...clientFlags } as const satisfies OptionTable;

/** The additions of the program that runs the kubelet: all that depends on the layout of a cluster's state. */
export interface KubeletHost {
  /** Returns the state directories that must stay hidden even in a hostPath volume. */
  readonly listStatePaths: (clusterStateDirectory: string) => readonly string[];
  readonly startNodeReporter: (options: NodeReporterOptions) => NodeReporter;
  readonly createReplicasWrapper: (rootDirectory: string) => KubeletOptions['wrapReplicas'];
}

export interface NodeReporterOptions {
  readonly choice: RuntimeChoice;
  readonly network: NetworkChoice;
  readonly runtime: NodeRuntime;
  readonly nodeResolver: () => ResolverSettings;
  readonly eviction: KubeletOptions['eviction'];
  readonly flags: Pick<KubeletFlags, 'cluster-state-dir' | 'cluster-dns' | 'cluster-domain' | 'node-log-dir'>;
  readonly clock: Clock;
}

/** Answers the kubelet's `/flotilla/report`. */
export interface NodeReporter {
  readonly report: (query: URLSearchParams) => Promise<object>;
  readonly close: () => void;
}

export const createKubeletDaemon = (host: KubeletHost): Daemon<typeof table> => ({
  flags: table,
  async configFlags({ config, 'stop-pods-on-exit': stopsPods }, { logger }) {
    if (config === undefined) return [];
    const { defaultNodeIpFlags, readKubeletConfig } = await import('./config-file.ts');
    const { flags, unsupported } = readKubeletConfig(config);
    // The field does not imply the flag, because a mere restart of the kubelet would then stop all pods.
    if (!stopsPods && flags.some((flag) => /^--shutdown-grace-period=.*[1-9]/.test(flag))) {
      const problem = "shutdownGracePeriod has no effect, because this kubelet does not notice the machine's shutdown";
      const remedy = 'add --stop-pods-on-exit to stop the pods whenever the kubelet exits, or remove the field';
      throw new OperatingError('CONFIG_INVALID', `--config ${config}: ${problem}: ${remedy}`);
    }
    if (unsupported.length > 0)
      logger().warn('ignoring unsupported fields of --config', { fields: unsupported.join() });
    return [...(await defaultNodeIpFlags()), ...flags];
  },
  async start(flags, { logger, clock }) {
    const settings = parseSettings(flags);
    const givenNetwork = flags['pod-cidr'] === 'auto' ? undefined : chooseNetwork(flags);
    const tls = await readTls(flags);
    const nodeName = flags['hostname-override'] ?? hostname().toLowerCase();
    const own = { nodeName, metrics: new Metrics(), logger: logger(parseLogLevel(flags['log-level'])) };
    adjustOwnOomScore(flags, own.logger);
    const node = await openNodeClient(flags, { ...own, authorities: tls.clientCa });
    return startOwning(node.client, async (client) => {
      const allocated = givenNetwork ? undefined : await awaitPodCidr({ client, nodeName, clock, logger: own.logger });
      const network = givenNetwork ?? chooseNetwork(flags, allocated);
      if (network.routes?.isManaged === true && flags.runtime !== 'sandbox')
        await writeCniConfig(flags['cni-conf-dir'], network.routes);
      const state = flags['cluster-state-dir'];
      const statePaths = state === undefined ? [] : host.listStatePaths(state);
      const choice = chooseRuntime(flags, { ...own, network, allocated, statePaths });
      return await runKubelet(flags, { host, settings, choice, network, node, tls, clock });
    });
  },
  tuneProcess: tuneForKubelet,
});

function adjustOwnOomScore({ config, 'oom-score-adj': given }: KubeletFlags, logger: Logger): void {
  const score = given ?? (config === undefined ? undefined : daemonOomScore);
  const reason = score === undefined ? undefined : setOwnOomScore(score);
  if (reason !== undefined) logger.warn('the kubelet is not shielded from the OOM killer', { reason });
}

/**
 * Parses and validates the structured flags before anything is started.
 * @throws OperatingError `INVALID_OPTIONS` if a flag has an invalid value
 */
function parseSettings(flags: KubeletFlags) {
  const problem = allowedSysctlsProblem(flags['allowed-unsafe-sysctls']);
  if (problem !== undefined) throw new OperatingError('INVALID_OPTIONS', `--allowed-unsafe-sysctls: ${problem}`);
  return {
    allowedUnsafeSysctls: flags['allowed-unsafe-sysctls'],
    labels: parseLabels(flags['node-labels']),
    imageGc: imageGcLimits(flags),
    eviction: evictionSettings(flags),
    shutdownPeriods: shutdownPeriods(flags),
    reserved: (['kube-reserved', 'system-reserved'] as const).map((flag) => parseReserved(flag, flags[flag])),
  };
}

interface NodeFacts extends Pick<RuntimeChoice, 'nodeName' | 'network' | 'metrics' | 'logger' | 'statePaths'> {
  /** The pod CIDRs allocated to the Node. Set only with `--pod-cidr auto`. */
  readonly allocated: string | undefined;
}

/**
 * Derives the container runtime's options from the kubelet's flags.
 * @throws OperatingError `INVALID_OPTIONS` if the flags are invalid
 */
export function chooseRuntime(
  flags: KubeletFlags,
  { nodeName, network, metrics, logger, allocated, statePaths }: NodeFacts,
): RuntimeChoice {
  // On systems other than Linux, pods share the node's address.
  const givenCidr = process.platform === 'linux' ? (allocated ?? flags['pod-cidr']) : undefined;
  const {
    nodeAddress,
    podCidr = flags.runtime === 'sandbox' && !network.cni ? defaultSandboxCidr : undefined,
    ipv6,
  } = familiesOf(flags['node-ip'], givenCidr);
  return {
    name: flags.runtime,
    metrics,
    endpoint: flags['container-runtime-endpoint'],
    rootDirectory: flags['root-dir'],
    clusterId: flags['cluster-id'] ?? 'default',
    nodeName,
    nodeAddress,
    podCidr,
    ipv6,
    network,
    podMaxPids: flags['pod-max-pids'] > 0 ? flags['pod-max-pids'] : Infinity,
    endsWhenKilled: flags['end-pods-when-killed'],
    ...(flags['runtime-advice'] !== undefined && { isFallback: true }),
    leavesService: !flags['stop-pods-on-exit'] && !flags['end-pods-when-killed'],
    namespacesPid: flags['sandbox-namespaces'],
    privatePaths: [...privatePathsOf(flags), ...statePaths],
    statePaths,
    imageDirectory: flags['image-dir'],
    registries: readRegistrySettings(flags.registries, { allowsLocalhost: flags['allow-localhost-registries'] }),
    registryProxy: flags['registry-proxy'],
    logger,
  };
}

interface KubeletParts {
  readonly host: KubeletHost;
  readonly settings: ReturnType<typeof parseSettings>;
  readonly choice: RuntimeChoice;
  readonly network: NetworkChoice;
  readonly node: NodeClient;
  readonly tls: KubeletTls;
  readonly clock: Clock;
}

/** Opens the runtime, and starts the kubelet with its shutdown socket and its health port. */
async function runKubelet(flags: KubeletFlags, parts: KubeletParts): Promise<StartedDaemon> {
  const { host, settings, choice, network, node, tls, clock } = parts;
  const { nodeName, clusterId, podCidr, ipv6, metrics, logger } = choice;
  const { client } = node;
  const nodeAddress = network.reportedAddress ?? choice.nodeAddress;
  const { keptServing, ownCertificates } = node.certificatesFor([nodeAddress, ...(ipv6 ? [ipv6.nodeAddress] : [])]);
  // If the pods would be killed together with this process anyway, stop them gracefully before it exits.
  const stopPodsOnClose = flags['stop-pods-on-exit'] || (flags.runtime === 'sandbox' && flags['end-pods-when-killed']);
  const shutdownMs = settings.shutdownPeriods.reduce((sum, { graceSeconds }) => sum + graceSeconds * 1_000, 0);
  const nodeResolver = await followResolver(flags['resolv-conf']);
  const runtime = await openRuntime(choice);
  const report =
    network.routes && startNetworkReport({ client, nodeName, annotation: networkReport.kubelet, clock, logger });
  const reporter = host.startNodeReporter({
    flags,
    choice,
    network,
    runtime,
    nodeResolver,
    eviction: settings.eviction,
    clock,
  });
  const running = await startKubelet({
    nodeName,
    clusterId,
    dataDirectory: flags['root-dir'],
    logDirectory: flags['node-log-dir'],
    runtime,
    // The nodes of a local cluster share a machine, but each has a network of its own, and so a host name of its own.
    hostname: flags['sandbox-namespaces'] === undefined ? undefined : flags['hostname-override'],
    runtimeAdvice: flags['runtime-advice'],
    client,
    nodeAddress,
    podCidr,
    ipv6,
    podRoutes: network.routes && { ...network.routes, onRepairProblem: report?.set },
    sharedVolumeDirectory: flags['local-volume-directory'] && resolve(flags['local-volume-directory']),
    volumeDirectory: flags['volume-directory'] && resolve(flags['volume-directory']),
    volumeTrashSeconds: flags['volume-trash-seconds'],
    csiDirectory: flags['csi-dir'],
    devicePluginDirectory: flags['device-plugin-dir'],
    dns: {
      clusterDns: flags['cluster-dns'],
      clusterDomain: flags['cluster-domain'],
      node: nodeResolver,
    },
    server: {
      host: flags.address,
      port: flags.port,
      tls: { ...tls, ...keptServing },
      authorizationMode: flags['authorization-mode'] === 'AlwaysAllow' ? 'AlwaysAllow' : 'Webhook',
      servesNodeLogs: flags['enable-system-log-handler'],
      anonymousAuth: flags['anonymous-auth'],
      report: reporter.report,
      flags,
    },
    ownCertificates,
    metrics,
    ...settings,
    maxPods: flags['max-pods'],
    staticPodPath: flags['pod-manifest-path'],
    imageFallback: flags['image-fallback'],
    seccompDefault: flags['seccomp-default'],
    policiesLoadedFile: choosePolicyReportFile(flags, parts),
    guardedCniDirectory: flags['own-pod-network'] && flags.runtime === 'containerd' ? flags['cni-conf-dir'] : undefined,
    projectPathsFile: flags['project-paths-file'],
    imageServers: imageServersOf(flags),
    registryProxy: choice.registryProxy,
    wrapReplicas: host.createReplicasWrapper(flags['root-dir']),
    nodeLeaseDurationSeconds: flags['node-lease-duration-seconds'],
    restartLeaseDurationSeconds: flags['restart-lease-duration-seconds'],
    leaseThreadAccess: flags['node-lease-thread'] ? node.access : undefined,
    stopPodsOnClose,
    logger,
  }).catch((error: unknown) => endAfter(error, [reporter.close, () => report?.close(), () => runtime.close()]));
  const endings: EndStep[] = [() => running.close(), reporter.close, () => report?.close(), () => runtime.close()];
  try {
    if (!stopPodsOnClose) recordRuntimeChoice(choice);
    const shutdown = await serveShutdown({ directory: flags['root-dir'], stopper: running, clock, logger });
    endings.unshift(shutdown.close);
    const closeHealthz = await openHealthz(flags);
    return {
      stopped: running.stopped,
      ready: running.registered,
      prepareToClose: stopPodsOnClose ? shutdown.stopPods : undefined,
      close: () => endAll(endings).finally(closeHealthz),
      shutdownMs,
    };
  } catch (error) {
    return await endAfter(error, endings);
  }
}

/**
 * Splits `--node-ip` and `--pod-cidr` into their IPv4 and IPv6 parts. Dual-stack values look like `10.0.0.5,fd00::5`
 * and `10.244.1.0/24,fd00:10:244:1::/64`.
 * @throws OperatingError `INVALID_OPTIONS` if only one flag has a second value, or a second value is not IPv6
 */
function familiesOf(
  nodeAddresses: string,
  podCidrs: string | undefined,
): Pick<KubeletOptions, 'nodeAddress' | 'podCidr' | 'ipv6'> {
  const [nodeAddress = '', secondAddress] = nodeAddresses.split(',');
  const [podCidr, secondCidr] = podCidrs?.split(',') ?? [];
  if (secondAddress === undefined && secondCidr === undefined) return { nodeAddress, podCidr };
  const isRange = parseIpRange(secondCidr ?? '')?.family === 'IPv6';
  if (isRange && secondCidr !== undefined && secondAddress !== undefined && isIPv6(secondAddress)) {
    return { nodeAddress, podCidr, ipv6: { nodeAddress: secondAddress, podCidr: secondCidr } };
  }
  const message =
    'a dual-stack node needs an IPv4 value and then an IPv6 value, separated by a comma, in both --node-ip and --pod-cidr';
  throw new OperatingError('INVALID_OPTIONS', message);
}

export type KubeletFlags = OptionValues<typeof table>;

async function openHealthz(flags: KubeletFlags): Promise<(() => void) | undefined> {
  if (flags['healthz-port'] === 0) return undefined;
  const { serveHealthz } = await import('./healthz.ts');
  return serveHealthz(flags['healthz-bind-address'], flags['healthz-port']);
}

/** Returns the file that new pods wait for. By default, they wait only on the sandbox's own routed network. */
function choosePolicyReportFile(flags: KubeletFlags, { network, choice }: KubeletParts): string | undefined {
  const given = flags['policies-loaded-file'];
  if (given !== undefined) return given === '' ? undefined : given;
  return network.routes?.linkMaker === 'sandbox' ? defaultPolicyReportFile(choice.nodeName) : undefined;
}

function imageServersOf({ kubeconfig, 'image-servers': serversFile }: KubeletFlags): KubeletOptions['imageServers'] {
  if (kubeconfig === undefined || serversFile === undefined) return undefined;
  return () => readImageServers({ kubeconfig, serversFile });
}

/** Returns the files and directories that hold keys or state. */
function privatePathsOf(flags: KubeletFlags): readonly string[] {
  const state = flags['cluster-state-dir'];
  const own = (
    ['root-dir', 'kubeconfig', 'bootstrap-kubeconfig', 'cert-dir', 'tls-private-key-file', 'registries'] as const
  ).flatMap((flag) => flags[flag] ?? []);
  return state === undefined ? own : [...own, state, dirname(state)];
}

/**
 * Reads the kubelet's serving certificate, its key and the client CA.
 * @throws OperatingError `INVALID_OPTIONS`, listing every file that is missing or cannot be read
 */
async function readTls(flags: KubeletFlags): Promise<KubeletTls & { readonly clientCa: string }> {
  const problems: string[] = [];
  const read = (flag: 'tls-cert-file' | 'tls-private-key-file' | 'client-ca-file'): string => {
    const file = flags[flag];
    try {
      if (file !== undefined) return readTextFile(file);
      problems.push(`--${flag} is required: the kubelet serves HTTPS, to known clients only`);
    } catch (error) {
      problems.push(`--${flag}: ${errorMessageOf(error)}`);
    }
    return '';
  };
  const servingPair = async (): Promise<Pick<KubeletTls, 'cert' | 'key'>> => {
    const isGiven = flags['tls-cert-file'] !== undefined || flags['tls-private-key-file'] !== undefined;
    if (!isGiven && flags['rotate-server-certificates']) return { cert: undefined, key: undefined };
    if (isGiven || flags.config === undefined)
      return { cert: read('tls-cert-file'), key: read('tls-private-key-file') };
    // Use a self-signed certificate, because kubeadm does not give its kubelets a serving certificate.
    const { certificate, key } = await selfSignedCertificate();
    return { cert: certificate, key };
  };
  const tls = { ...(await servingPair()), clientCa: read('client-ca-file') };
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return tls;
}

/**
 * Returns a function that provides the current settings of a resolv.conf file. The default file may be missing, but a
 * file that the user specified must exist.
 */
async function followResolver(file: string): Promise<() => ResolverSettings> {
  if (file !== '' && file !== kubeletOptions['resolv-conf'].default) {
    await readFile(file).catch((error: unknown) => {
      throw new OperatingError('INVALID_OPTIONS', `--resolv-conf: ${errorMessageOf(error)}`);
    });
  }
  const settings = followFile(file, parseResolverFile);
  const upstream = followFile('/run/systemd/resolve/resolv.conf', parseResolverFile);
  // Use the upstream servers of systemd-resolved, because pods cannot reach its stub resolver on the machine's loopback
  // address.
  return () => (settings().servers.join() === '127.0.0.53' && upstream().servers.length > 0 ? upstream() : settings());
}

/**
 * Parses the `key=value` pairs of `--node-labels`.
 * @throws OperatingError `INVALID_OPTIONS` if a pair has no `=`
 */
function parseLabels(pairs: readonly string[]): Readonly<Record<string, string>> {
  const broken = pairs.filter((pair) => !pair.includes('='));
  if (broken.length > 0) {
    throw new OperatingError('INVALID_OPTIONS', `--node-labels: ${broken.join(', ')} is not of the form key=value`);
  }
  return Object.fromEntries(pairs.map((pair) => [pair.slice(0, pair.indexOf('=')), pair.slice(pair.indexOf('=') + 1)]));
}
