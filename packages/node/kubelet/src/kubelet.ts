/**
 * Starts the kubelet, which registers its node, runs the pods that are bound to the node, reports their status, and
 * serves their logs.
 *
 * The kubelet runs only the pods that the API server has bound to its node, and its static pods. If the kubelet
 * crashes, its pods keep running, and the next kubelet with the same data directory adopts or stops every process that
 * it finds. After `close`, either all pods are still running or all their processes have been stopped. The caller
 * provides the container runtime, which outlives the kubelet.
 */
import { setMaxListeners } from 'node:events';
import { join, resolve } from 'node:path';
import type { Node } from '@flotilla/api';
import { createEventRecorder, type ApiClient, type EventDraft, type EventRecorder } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type Running,
  type TaskGroup,
  createTaskGroup,
  endAll,
  markHandled,
  systemClock,
  systemRandomness,
} from '@flotilla/base';
import { Metrics, createHealthMetrics } from '@flotilla/base/metrics';
import { type ImageServers, type NodeRuntime, groupsPolicyField } from '@flotilla/cri';
import { claimDirectory } from '@flotilla/linux';
import { createPodRoutes, type NodeIpv6, type PodRouteSettings } from '@flotilla/network';
import { createPodAdmission } from './admission/admission.ts';
import { keepRenewed, type RenewalOptions } from './certificates/renewal.ts';
import { withRenewalMetrics, type Renewal } from './certificates/renewal-metrics.ts';
import { toKubeletConfiguration, kubeletDefaults } from './configuration.ts';
import type { NodeDns } from './container/config/dns-config.ts';
import { createSharedImages, readSharedImages } from './container/shared-images.ts';
import { csiRecordsIn } from './csi/layout.ts';
import { createNodeCsi } from './csi/node-csi.ts';
import { createDeviceManager, type DeviceManager, type DeviceManagerOptions } from './devices/device-manager.ts';
import { type NodeClaims, type NodeClaimsOptions, openNodeClaims } from './dra/node-claims.ts';
import { createEvictions } from './eviction/evictions.ts';
import type { EvictionSettings } from './eviction/thresholds.ts';
import type { Reserved } from './node/allocatable.ts';
import { createImageGc, defaultImageGcLimits, type ImageGcLimits } from './node/image-gc.ts';
import { describeNode, type NodeSettings } from './node/node-description.ts';
import { type NodeLeaseOptions, extendLeaseForRestart, keepNodeLease } from './node/node-lease.ts';
import { createNodeStatusUpdater, type NodeStatusUpdater } from './node/node-status.ts';
import { createNodeShutdown, type NodeShutdown, type ShutdownPeriod } from './shutdown/node-shutdown.ts';
import type { PodStopper } from './shutdown/stop-pods.ts';
import { type NodePluginsOptions, createNodePlugins, registryName } from './plugins/node-plugins.ts';
import { createPodManager, type PodManager } from './pod-manager.ts';
import { podEventRecorder } from './pod/pod-events.ts';
import { podIdentityOf, podsDirectoryIn } from './pod/pod-identity.ts';
import { openPodLogs, type PodLogs } from './pod/pod-logs.ts';
import { createAccess, type AuthorizationMode } from './server/access.ts';
import { kubeletMetrics, type KubeletMetrics, volumeMetrics } from './stats/own-metrics.ts';
import { withOperationMetrics } from './stats/runtime-metrics.ts';
import type { ReplicasWrapper } from './docker/hooks.ts';
import {
  startKubeletServer,
  type KubeletServer,
  type KubeletServerOptions,
  type KubeletTls,
} from './server/kubelet-server.ts';
import { createUsage, type Usage } from './stats/usage.ts';
import type { NodeCsi } from './volume/csi-volumes.ts';
import { type PodFreezer, createPodFreezer } from './volume/pod-freezer.ts';
import type { LocalMounts } from './volume/local-mounts.ts';
import { type LocalVolumes, createLocalVolumes } from './local-volumes.ts';
import { type NodeDirectories, usualDirectories } from './volume/node-directories.ts';

export interface KubeletOptions {
  readonly nodeName: string;
  readonly clusterId: string;
  /** The directory that contains the pods' volumes and the kubelet's other state. */
  readonly dataDirectory: string;
  /**
   * The directory that acts as the node's /var/log. Container logs are in its subdirectories `pods` and `containers`.
   * Default: `var-log` in `dataDirectory`.
   */
  readonly logDirectory?: string | undefined;
  /** The container runtime. The caller must close it after closing the kubelet. */
  readonly runtime: NodeRuntime;
  /**
   * A hint that tells the user how to get a more capable runtime on this node. It is appended to the Node's
   * `containerRuntimeVersion`. Default: none.
   */
  readonly runtimeAdvice?: string | undefined;
  /** The host name of `hostNetwork` pods. Default: that of the machine. */
  readonly hostname?: string | undefined;
  /** The node's API client. The kubelet does not close it. */
  readonly client: ApiClient;
  /** IP address of the node, and of its `hostNetwork` pods. */
  readonly nodeAddress: string;
  /** The CIDR from which the runtime assigns pod IPs; becomes the Node's `podCIDR`. */
  readonly podCidr: string | undefined;
  /** The IPv6 node address and pod CIDR, in a dual-stack cluster. */
  readonly ipv6?: NodeIpv6 | undefined;
  /**
   * The settings for the routes to pods on other nodes, for a kubelet that has its own machine. Default: the kubelet
   * sets no routes.
   */
  readonly podRoutes?: PodRouteSettings | undefined;
  /**
   * The absolute path of the directory in which this node stores volumes of the built-in provisioner. Default: the node
   * stores no such volumes.
   */
  readonly volumeDirectory?: string | undefined;
  /**
   * The absolute path of the directory with the built-in provisioner's volumes, in a cluster whose nodes share one
   * machine. Default: each volume is at the path in its PersistentVolume.
   */
  readonly sharedVolumeDirectory?: string | undefined;
  /** How long the files of a deleted or replaced volume stay in the trash. Default: three days. */
  readonly volumeTrashSeconds?: number;
  /** The directory for the sockets and mounts of CSI and DRA drivers. Default: `dataDirectory`. */
  readonly csiDirectory?: string | undefined;
  /**
   * The directory for `kubelet.sock` and the sockets of device plugins. Default: `device-plugins` in `dataDirectory`.
   */
  readonly devicePluginDirectory?: string | undefined;
  /** The DNS settings for the pods' /etc/resolv.conf. Default: the runtime's DNS settings. */
  readonly dns?: NodeDns;
  readonly server: {
    readonly host: string;
    /** The port of the kubelet's HTTPS server. 0 picks a free port. */
    readonly port: number;
    readonly tls: KubeletTls;
    /** How requests to the kubelet's server are authorized. Default: `Webhook`, which delegates to the API server. */
    readonly authorizationMode?: AuthorizationMode;
    /**
     * If true, requests without credentials are treated as `system:anonymous` instead of being rejected. Default:
     * false.
     */
    readonly anonymousAuth?: boolean;
    readonly flags?: KubeletServerOptions['flags'];
    /** Whether `/logs/` serves the node's /var/log. Default: false. */
    readonly servesNodeLogs?: boolean;
    /** Measures the node and returns the response body for `/flotilla/report`. Default: that path is not served. */
    readonly report?: (query: URLSearchParams) => Promise<object>;
  };
  /**
   * The certificates that the kubelet requests and rotates itself. Default: none, so it keeps using the certificates
   * that it was started with.
   */
  readonly ownCertificates?: {
    readonly client?: Pick<RenewalOptions, 'certificate' | 'kept' | 'onRenewed'> | undefined;
    readonly serving?: Pick<RenewalOptions, 'certificate' | 'kept'> | undefined;
  };
  /** Additional node labels. */
  readonly labels?: Readonly<Record<string, string>>;
  /** Directory of static pod manifests. Default: no static pods. */
  readonly staticPodPath?: string | undefined;
  /** The maximum number of pods on the node. Default: 110. */
  readonly maxPods?: number;
  /** Whether a container whose image is unavailable runs the host program that its `command` names. Default: false. */
  readonly imageFallback?: boolean;
  /**
   * If true, a container that specifies no seccomp profile gets `RuntimeDefault`. If false, it gets `Unconfined`.
   * Default: true.
   */
  readonly seccompDefault?: boolean;
  /** Names of sysctls, or prefixes that end in `*`, which pods may set besides the safe ones. Default: none. */
  readonly allowedUnsafeSysctls?: readonly string[];
  /**
   * The file that the Service proxy creates once it has loaded the NetworkPolicies. Pods without `hostNetwork` start
   * only after this file exists. Default: pods do not wait.
   */
  readonly policiesLoadedFile?: string | undefined;
  /** containerd's CNI directory, if pods may get their network only from the kubelet's own file there. */
  readonly guardedCniDirectory?: string | undefined;
  /** See `NodeDirectories.projectPathsFile`. */
  readonly projectPathsFile?: string | undefined;
  /**
   * Returns the API servers that serve the cluster's shared images, and the kubelet's current credential for them.
   * Default: shared images are not used.
   */
  readonly imageServers?: (() => Promise<ImageServers>) | undefined;
  /** The socket of `--registry-proxy`. */
  readonly registryProxy?: string | undefined;
  readonly wrapReplicas?: ReplicasWrapper | undefined;
  readonly imageGc?: ImageGcLimits;
  /** Node-pressure eviction thresholds. Default: none. */
  readonly eviction?: EvictionSettings;
  /** Resources reserved for the system and the kubelet. Default: none. */
  readonly reserved?: readonly Reserved[];
  /** The duration of the node's Lease, in seconds. Default: 40. */
  readonly nodeLeaseDurationSeconds?: number;
  /**
   * If the pods keep running after `close`, the node's Lease is extended to this many seconds, so that a restart of the
   * kubelet does not get them evicted. Default: the Lease is not extended.
   */
  readonly restartLeaseDurationSeconds?: number;
  /**
   * Returns the API access for a worker thread that renews the node's Lease while the main thread is busy. Default:
   * only the main thread renews the Lease.
   */
  readonly leaseThreadAccess?: NodeLeaseOptions['threadAccess'];
  /**
   * The grace periods, by pod priority, for stopping pods during a node shutdown. Pods that are stopped this way end as
   * Failed. Default: each pod gets its own grace period.
   */
  readonly shutdownPeriods?: readonly ShutdownPeriod[];
  /**
   * If true, `close` stops all pods that `stopPods` has not already stopped, without waiting for their grace periods.
   * If false, the pods keep running and the next kubelet adopts them.
   */
  readonly stopPodsOnClose: boolean;
  /** The metrics registry that is served at `/metrics`. The kubelet adds its own metrics to it. */
  readonly metrics?: Metrics;
  readonly logger: Logger;
  readonly clock?: Clock;
}

interface MeteredOptions extends KubeletOptions {
  readonly metrics: Metrics;
  readonly ownMetrics: KubeletMetrics;
}

export interface Kubelet extends Running, PodStopper {
  readonly nodeName: string;
  /** Port of the HTTPS server. */
  readonly port: number;
  /** Resolves when the Node is registered and Ready. */
  readonly registered: Promise<void>;
}

/**
 * Starts the kubelet. Resolves once its server is listening; the node registers as soon as the API server is reachable
 * (see `registered`).
 * @throws OperatingError `DATA_DIR_FOREIGN`, and Node's listen errors such as `EADDRINUSE`
 */
export async function startKubelet(given: KubeletOptions): Promise<Kubelet> {
  const options = withMetrics(given);
  const { nodeName, clusterId, dataDirectory, runtime: nodeRuntime, client, logger, clock = systemClock } = options;
  const runtime = nodeRuntime.containers;
  claimDirectory(dataDirectory, { clusterId, nodeName });
  const node = await describeNode(runtime, nodeSettingsOf(options));
  const events = createEventRecorder({ client, component: 'kubelet', host: nodeName, clock, logger });
  const record = nodeEventRecorder(events, nodeName);
  const currentNode = (): Node | undefined => nodeStatus.current();
  const changed = (): void => nodeStatus.resync();
  const group = createTaskGroup();
  setMaxListeners(0, group.signal);

  const { csi, claims, devices } = await manageDrivers(options, {
    recordEvent: podEventRecorder(events),
    nodeRegistered: () => registered,
    wakePod: (uid) => pods.wake(uid),
    currentNode,
    changed,
    group,
    clock,
  });
  const freezer = createPodFreezer(runtime, nodeRuntime.streaming, join(options.dataDirectory, 'frozen-cgroups.json'));
  const shared = { runtime, record, group, clock };
  const localVolumes = createLocalVolumes({ ...options, ...shared, freezer, pods: () => pods.list() });
  const pods: PodManager = managePods(options, {
    node,
    csi,
    claims,
    devices,
    logs: await openLogs(options),
    localMounts: localVolumes.mounts,
    freezer,
    events,
    currentNode,
    isShuttingDown: () => shutdown.isInProgress(),
    pressureRejectionOf: (pod) => evictions.rejectionOf(pod),
    clock,
  });
  const { usage, imageGc, evictions } = manageResources(options, { pods, csi, localVolumes, record, changed, clock });
  const shutdown = createNodeShutdown({
    periods: options.shutdownPeriods ?? [],
    pods,
    runtime,
    dataDirectory,
    started: changed,
    flushNodeStatus: (signal) => nodeStatus.flush(signal),
    clock,
    logger,
  });
  const server = await startServer(options, { pods, usage, localVolumes, clock });
  const routes = options.podRoutes && createPodRoutes({ ...options.podRoutes, client, pods, changed, clock, logger });
  const nodeStatus: NodeStatusUpdater = createNodeStatusUpdater({
    client,
    runtime,
    images: nodeRuntime.images,
    node,
    devices,
    podCidrs: [options.podCidr, options.ipv6?.podCidr].filter((cidr) => cidr !== undefined),
    kubeletPort: server.port,
    unready: () => (shutdown.isInProgress() ? 'node is shutting down' : routes?.problem()),
    pressure: () => evictions.conditions,
    clock,
    logger,
  });

  const registered: Promise<void> = nodeStatus.registered(group.signal);
  // If the kubelet closes early, a caller that does not await the registration must not get an unhandled rejection.
  markHandled(registered);
  await routes?.start(group);
  await devices.listen();
  for (const part of [nodeStatus, pods, evictions, imageGc]) part?.start(group);
  startRenewals(options, { group, registered, currentNode, server, clock });
  localVolumes.start(registered);

  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    await devices.close();
    if (options.stopPodsOnClose) await endAll([shutdown.closeAndStopPods, () => group.close(), csi.unmountAll]);
    else await endAll([shutdown.closeAndKeepPods, () => group.close(), () => announceRestart(options, shutdown)]);
    await routes?.close();
    events.close();
    await server.close();
  };
  const { runningPods, stopPods } = shutdown;
  return {
    nodeName,
    port: server.port,
    registered,
    runningPods,
    stopPods,
    stopped: group.stopped,
    close: () => (closing ??= close()),
  };
}

function nodeEventRecorder(events: EventRecorder, name: string): (event: EventDraft) => void {
  return (event) => events.record({ apiVersion: 'v1', kind: 'Node', metadata: { name, uid: name } }, event);
}

function withMetrics(options: KubeletOptions): MeteredOptions {
  const { nodeName, runtime, metrics = new Metrics(), clock = systemClock } = options;
  const ownMetrics = kubeletMetrics(metrics, { nodeName, runtime: runtime.containers, clock });
  return { ...options, metrics, ownMetrics, runtime: withOperationMetrics(runtime, metrics, clock) };
}

function directoriesOf(options: KubeletOptions) {
  const { dataDirectory, logDirectory, devicePluginDirectory, volumeDirectory, sharedVolumeDirectory } = options;
  const driversDirectory = resolve(options.csiDirectory ?? dataDirectory);
  const nodeDirectories: NodeDirectories = {
    log: resolve(logDirectory ?? join(dataDirectory, 'var-log')),
    devicePlugins: resolve(devicePluginDirectory ?? join(dataDirectory, 'device-plugins')),
    hostPaths: options.runtime.isMachine === true ? undefined : resolve(dataDirectory, 'host-paths'),
    projectPathsFile: options.projectPathsFile,
    draDrivers: options.runtime.isMachine === true ? undefined : driversDirectory,
  };
  return {
    nodeDirectories,
    driversDirectory,
    podsDirectory: podsDirectoryIn(dataDirectory),
    logsDirectory: join(nodeDirectories.log, 'pods'),
    replicasDirectory: join(dataDirectory, 'replicas'),
    pullRecordsDirectory: join(options.runtime.images?.sharedDirectory ?? dataDirectory, 'pull-records'),
    provisionedDirectory: volumeDirectory ?? sharedVolumeDirectory,
    // Nodes that share a volume directory run on the same machine, so they must allocate uid and gid ranges from one
    // shared directory.
    userRangesDirectory: join(sharedVolumeDirectory ?? dataDirectory, '.user-ranges'),
  };
}

async function openLogs(options: KubeletOptions): Promise<PodLogs> {
  const { runtime, logger } = options;
  const { log: directory } = directoriesOf(options).nodeDirectories;
  const pathInPods = runtime.plainProcesses ? directory : usualDirectories.log;
  const logs = openPodLogs({ directory, pathInPods, logger });
  await logs.linkAll(runtime.containers);
  return logs;
}

interface DriverDependencies
  extends
    Pick<NodeClaimsOptions, 'recordEvent' | 'wakePod' | 'group' | 'clock'>,
    Pick<NodePluginsOptions, 'nodeRegistered'>,
    Pick<DeviceManagerOptions, 'changed'> {
  currentNode(): Node | undefined;
}

/** Creates the parts that call CSI drivers, DRA drivers and device plugins. */
async function manageDrivers(options: KubeletOptions, dependencies: DriverDependencies) {
  const { nodeName, client, dataDirectory, runtime, logger } = options;
  const { nodeDirectories, driversDirectory: directory } = directoriesOf(options);
  const context = { ...dependencies, nodeName, client, nodeDirectories, logger };
  const nodePlugins = createNodePlugins({ ...context, directory: join(directory, registryName) });
  const shared = { ...context, nodePlugins, directory };
  const csi = createNodeCsi({ ...shared, runtime, recordsDirectory: csiRecordsIn(dataDirectory) });
  const claims = await openNodeClaims({ ...shared, checkpointFile: join(dataDirectory, 'resource-claims.json') });
  const devices = createDeviceManager({
    ...context,
    directory: nodeDirectories.devicePlugins,
    checkpointFile: join(dataDirectory, 'devices.json'),
    injectsCdiDevices: runtime.injectsCdiDevices === true,
    claimedDevices: claims.cdiDevicesOf,
  });
  return { csi, claims, devices };
}

interface PodDependencies extends Omit<
  Parameters<typeof createPodAdmission>[0],
  'client' | 'pods' | 'allowedUnsafeSysctls'
> {
  readonly csi: NodeCsi;
  readonly claims: NodeClaims;
  readonly devices: DeviceManager;
  readonly logs: PodLogs;
  readonly localMounts: LocalMounts;
  readonly freezer: PodFreezer;
  readonly events: EventRecorder;
  readonly clock: Clock;
}

/** Creates the pod manager, together with the admission check that pods must pass before it runs them. */
function managePods(
  options: MeteredOptions,
  { csi, claims, devices, logs, localMounts, freezer, events, clock, ...admitting }: PodDependencies,
): PodManager {
  const { runtime: nodeRuntime, client, dns, staticPodPath, imageFallback = false, logger } = options;
  const { allowedUnsafeSysctls = [] } = options;
  const pods: PodManager = createPodManager({
    ...directoriesOf(options),
    wrapReplicas: options.wrapReplicas,
    logs,
    claims,
    devices,
    nodeRuntime,
    client,
    node: admitting.node,
    metrics: options.ownMetrics,
    dns,
    podCidrs: options.podRoutes?.clusterRanges ?? [],
    localMounts,
    freezer,
    staticPodPath,
    imageFallback,
    seccompDefault: options.seccompDefault ?? kubeletDefaults.seccompDefault,
    allowedUnsafeSysctls,
    policiesLoadedFile: options.policiesLoadedFile,
    guardedCniDirectory: options.guardedCniDirectory,
    registryProxy: options.registryProxy,
    sharedImages: options.imageServers && createSharedImages(client, options.imageServers),
    admission: createPodAdmission({
      ...admitting,
      podLimits: nodeRuntime.podLimits,
      client,
      allowedUnsafeSysctls,
      pods: () => pods.list(),
    }),
    csi,
    recordEvent: podEventRecorder(events),
    currentNode: admitting.currentNode,
    clock,
    logger,
  });
  return pods;
}

interface ResourceDependencies {
  readonly pods: PodManager;
  readonly csi: NodeCsi;
  readonly localVolumes: LocalVolumes;
  readonly record: (event: EventDraft) => void;
  /** Called when the node's pressure conditions change. */
  readonly changed: () => void;
  readonly clock: Clock;
}

/**
 * Creates the usage statistics and the two components that reclaim resources: image garbage collection and evictions.
 */
function manageResources(
  options: MeteredOptions,
  { pods, csi, localVolumes, record, changed, clock }: ResourceDependencies,
) {
  const { dataDirectory, runtime, imageGc: limits = defaultImageGcLimits, logger } = options;
  const { containers, images, stats } = runtime;
  const usage = createUsage({ runtime, directory: dataDirectory, volumesOf: csi.statsOf, clock });
  options.metrics.collect(async () => {
    const ofCsi = pods.list().flatMap((pod) => csi.statsOf(podIdentityOf(pod).uid));
    return volumeMetrics([...ofCsi, ...(await options.ownMetrics.volumes.localStats())]);
  });
  const sharedImageIds =
    options.imageServers && (async () => (await readSharedImages(options.client)).map(({ id }) => id));
  const keptImageIds = pods.replicas.imageIds;
  const imageGc =
    images &&
    createImageGc({ runtime: containers, images, limits, sharedImageIds, keptImageIds, record, clock, logger });
  const evictions = createEvictions({
    settings: options.eviction,
    usage,
    disk: { stats, ...directoriesOf(options) },
    diskGuard: localVolumes.diskGuard,
    pods: pods.list,
    evict: pods.kill,
    onPressureEviction: (signal) => options.ownMetrics.evictions.with(signal).add(),
    freeDisk: async () => imageGc?.removeAllUnused(),
    changed,
    record,
    clock,
    logger,
  });
  return { usage, imageGc, evictions };
}

function nodeSettingsOf(options: KubeletOptions): NodeSettings {
  const { nodeName, hostname, nodeAddress, ipv6, dataDirectory, runtimeAdvice, eviction } = options;
  const { labels = {}, maxPods = kubeletDefaults.maxPods, reserved = [] } = options;
  const hostAddresses = [nodeAddress, ...(ipv6 ? [ipv6.nodeAddress] : [])];
  const thresholds = eviction?.thresholds ?? [];
  const features = { supplementalGroupsPolicy: !options.runtime.rejects.includes(groupsPolicyField) };
  return {
    features,
    nodeName,
    hostname,
    labels,
    hostAddresses,
    maxPods,
    dataDirectory,
    reserved,
    thresholds,
    runtimeAdvice,
  };
}

interface ServerDependencies {
  readonly pods: PodManager;
  readonly usage: Usage;
  readonly localVolumes: LocalVolumes;
  readonly clock: Clock;
}

function startServer(
  options: MeteredOptions,
  { pods, usage, localVolumes, clock }: ServerDependencies,
): Promise<KubeletServer> {
  const { nodeName, client, runtime, logger } = options;
  const {
    authorizationMode = kubeletDefaults.authorizationMode,
    anonymousAuth = kubeletDefaults.anonymousAuth,
    servesNodeLogs = false,
    ...listener
  } = options.server;
  return startKubeletServer({
    ...listener,
    access: createAccess({ client, nodeName, authorizationMode, anonymousAuth, clock, logger }),
    runtime: runtime.containers,
    streaming: runtime.streaming,
    nodeName,
    logDirectory: servesNodeLogs ? directoriesOf(options).nodeDirectories.log : undefined,
    pods: pods.list,
    probeCounts: pods.probeCounts,
    replicas: pods.replicas,
    volumes: localVolumes.service,
    usage,
    stats: runtime.stats,
    metrics: options.metrics,
    slis: createHealthMetrics(),
    configuration: toKubeletConfiguration(options),
    clock,
    logger,
  });
}

interface RenewalContext {
  readonly group: TaskGroup;
  readonly registered: Promise<void>;
  readonly server: KubeletServer;
  readonly clock: Clock;
  currentNode(): Node | undefined;
}

/**
 * Starts renewing the node's Lease and the kubelet's certificates. Both wait until the Node is registered, because
 * registration is more urgent.
 */
function startRenewals(options: MeteredOptions, context: RenewalContext): void {
  const { nodeName, client, leaseThreadAccess: threadAccess, metrics, logger } = options;
  const { group, registered, currentNode, server, clock } = context;
  const durationSeconds = options.nodeLeaseDurationSeconds ?? kubeletDefaults.nodeLeaseDurationSeconds;
  group.run('node lease', async (signal) => {
    await registered;
    await keepNodeLease({ client, nodeName, node: currentNode, durationSeconds, threadAccess, clock, logger }, signal);
  });
  const rotate = (renewal: Renewal): void =>
    group.run(`renewal of ${renewal.certificate.file}`, async (signal) => {
      await registered;
      await keepRenewed({ ...renewal, client, clock, randomness: systemRandomness, logger }, signal);
    });
  const { client: clientCertificate, serving } = options.ownCertificates ?? {};
  if (clientCertificate) rotate(withRenewalMetrics(clientCertificate, { use: 'client', metrics, clock }));
  if (!serving) return;
  const renewal: Renewal = { ...serving, onRenewed: (pair) => server.useCertificate(pair) };
  rotate(withRenewalMetrics(renewal, { use: 'server', metrics, clock }));
}

/**
 * Extends the node's Lease, so that its pods are not evicted while the kubelet restarts. Does nothing if the machine is
 * shutting down or the Lease is already long enough.
 */
async function announceRestart(options: KubeletOptions, shutdown: NodeShutdown): Promise<void> {
  const { restartLeaseDurationSeconds: durationSeconds = 0, clock = systemClock } = options;
  const usualSeconds = options.nodeLeaseDurationSeconds ?? kubeletDefaults.nodeLeaseDurationSeconds;
  if (durationSeconds > usualSeconds && !shutdown.isInProgress())
    await extendLeaseForRestart({ ...options, durationSeconds, clock });
}
