/**
 * The kubelet: registers its node, runs the pods that are bound to it, reports their status, and serves their logs.
 *
 * It starts only what the API server has bound to its node, and its static pods. A kubelet that dies takes no pod with
 * it, and the next one on the same directory adopts or stops every process it finds. `close` leaves either all pods
 * running or no process at all. The container runtime is passed in, and outlives the kubelet.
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
import type { ImageServers, NodeRuntime } from '@flotilla/cri';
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
import { createEvictions } from './eviction/evictions.ts';
import type { EvictionSettings } from './eviction/thresholds.ts';
import type { Reserved } from './node/allocatable.ts';
import { createImageGc, defaultImageGcLimits, type ImageGcLimits } from './node/image-gc.ts';
import { describeNode, type NodeSettings } from './node/node-description.ts';
import { type NodeLeaseOptions, keepNodeLease } from './node/node-lease.ts';
import { createNodeStatusUpdater, type NodeStatusUpdater } from './node/node-status.ts';
import { createNodeShutdown, type ShutdownPeriod } from './shutdown/node-shutdown.ts';
import type { PodStopper } from './shutdown/stop-pods.ts';
import { createPodManager, type PodManager } from './pod-manager.ts';
import { podEventRecorder } from './pod/pod-events.ts';
import { podIdentityOf, podsDirectoryIn } from './pod/pod-identity.ts';
import { openPodLogs, type PodLogs } from './pod/pod-logs.ts';
import { createAccess, type AuthorizationMode } from './server/access.ts';
import { kubeletMetrics, type KubeletMetrics, volumeMetrics } from './stats/own-metrics.ts';
import { withOperationMetrics } from './stats/runtime-metrics.ts';
import { startKubeletServer, type KubeletServer, type KubeletTls } from './server/kubelet-server.ts';
import { createUsage, type Usage } from './stats/usage.ts';
import type { NodeCsi } from './volume/csi-volumes.ts';
import type { LocalMounts } from './volume/local-mounts.ts';
import { type LocalVolumes, createLocalVolumes } from './volume/local-volumes.ts';
import { type NodeDirectories, usualDirectories } from './volume/node-directories.ts';

export interface KubeletOptions {
  readonly nodeName: string;
  readonly clusterId: string;
  /** Holds the pods' volumes and the kubelet's other state. */
  readonly dataDirectory: string;
  /** The node's /var/log, with the containers' logs in `pods` and `containers`. Default: `var-log` in `dataDirectory`. */
  readonly logDirectory?: string | undefined;
  /** Runs the containers. The caller closes it, after the kubelet. */
  readonly runtime: NodeRuntime;
  /** How to get a better runtime on this node; shown after `containerRuntimeVersion`. Default: none. */
  readonly runtimeAdvice?: string | undefined;
  /** The node's API client. The kubelet does not close it. */
  readonly client: ApiClient;
  /** IP address of the node, and of its `hostNetwork` pods. */
  readonly nodeAddress: string;
  /** The CIDR from which the runtime assigns pod IPs; becomes the Node's `podCIDR`. */
  readonly podCidr: string | undefined;
  /** The IPv6 node address and pod CIDR, in a dual-stack cluster. */
  readonly ipv6?: NodeIpv6 | undefined;
  /** Routes to the pods of other nodes, for a kubelet on its own machine. Default: the kubelet sets no routes. */
  readonly podRoutes?: PodRouteSettings | undefined;
  /** Absolute path of the node's volumes of the built-in provisioner. Default: the node keeps none. */
  readonly volumeDirectory?: string | undefined;
  /** Absolute path of the built-in provisioner's volumes, where all nodes share a machine. Default: each volume's own path. */
  readonly sharedVolumeDirectory?: string | undefined;
  /** Holds the sockets and mounts of CSI drivers. Default: `dataDirectory`. */
  readonly csiDirectory?: string | undefined;
  /** Holds the sockets of the kubelet and of its device plugins. Default: `device-plugins` in `dataDirectory`. */
  readonly devicePluginDirectory?: string | undefined;
  /** DNS settings for the pods' /etc/resolv.conf. Default: the runtime's. */
  readonly dns?: NodeDns;
  readonly server: {
    readonly host: string;
    /** 0 picks a free port. */
    readonly port: number;
    readonly tls: KubeletTls;
    /** Default: `Webhook`, which delegates to the API server. */
    readonly authorizationMode?: AuthorizationMode;
    /** Default: false. */
    readonly anonymousAuth?: boolean;
    /** Measures the node for `/flotilla/report`. Default: that path is not served. */
    readonly report?: (query: URLSearchParams) => Promise<object>;
  };
  /** The certificates that the kubelet requests and rotates itself. Default: none; it keeps those that it is given. */
  readonly ownCertificates?: {
    readonly client?: Pick<RenewalOptions, 'certificate' | 'kept' | 'onRenewed'> | undefined;
    readonly serving?: Pick<RenewalOptions, 'certificate' | 'kept'> | undefined;
  };
  /** Additional node labels. */
  readonly labels?: Readonly<Record<string, string>>;
  /** Directory of static pod manifests. Default: no static pods. */
  readonly staticPodPath?: string | undefined;
  /** Default: 110. */
  readonly maxPods?: number;
  /** Whether a container whose image is unavailable runs the host program that its `command` names. Default: false. */
  readonly imageFallback?: boolean;
  /** Containers that name no seccomp profile get `RuntimeDefault`, otherwise `Unconfined`. Default: true. */
  readonly seccompDefault?: boolean;
  /** Names of sysctls, or prefixes that end in `*`, which pods may set besides the safe ones. Default: none. */
  readonly allowedUnsafeSysctls?: readonly string[];
  /** Pods with a network of their own start only once this file exists. Default: they do not wait. */
  readonly policiesLoadedFile?: string | undefined;
  /** Returns the servers of the cluster's shared images, with the current credential. Default: no image is shared. */
  readonly imageServers?: (() => Promise<ImageServers>) | undefined;
  readonly imageGc?: ImageGcLimits;
  /** Node-pressure eviction thresholds. Default: none. */
  readonly eviction?: EvictionSettings;
  /** Resources reserved for the system and the kubelet. Default: none. */
  readonly reserved?: readonly Reserved[];
  /** Default: 40. */
  readonly nodeLeaseDurationSeconds?: number;
  /** Lets a thread renew the node's Lease while this process is busy. Default: only the main thread renews it. */
  readonly leaseThreadAccess?: NodeLeaseOptions['threadAccess'];
  /** Time limits by priority for stopping the pods, which then end as Failed. Default: each pod gets its own grace period. */
  readonly shutdownPeriods?: readonly ShutdownPeriod[];
  /** True: `close` stops the pods that `stopPods` has not stopped, without their grace periods. False: they keep running, and the next kubelet adopts them. */
  readonly stopPodsOnClose: boolean;
  /** Served at `/metrics`. The kubelet adds its own. */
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
  const currentNode = (): Node | undefined => nodeStatus.current();
  const changed = (): void => nodeStatus.resync();
  const group = createTaskGroup();
  setMaxListeners(0, group.signal);

  const csi = createNodeCsi({
    directory: resolve(options.csiDirectory ?? dataDirectory),
    recordsDirectory: csiRecordsIn(dataDirectory),
    nodeName,
    client,
    runtime: nodeRuntime,
    recordEvent: podEventRecorder(events),
    currentNode,
    group,
    clock,
    logger,
  });
  const devices = manageDevices(options, { group, changed, clock });
  const localVolumes = createLocalVolumes({ ...options, runtime, pods: () => pods.list(), group, clock });
  const pods: PodManager = managePods(options, {
    node,
    csi,
    devices,
    logs: await openLogs(options),
    localMounts: localVolumes.mounts,
    events,
    currentNode,
    isShuttingDown: () => shutdown.isInProgress(),
    pressureRejectionOf: (pod) => evictions.rejectionOf(pod),
    clock,
  });
  const { usage, imageGc, evictions } = manageResources(options, { pods, csi, events, changed, clock });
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

  const registered = nodeStatus.registered(group.signal);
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
    else await endAll([shutdown.closeAndKeepPods, () => group.close()]);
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

function withMetrics(options: KubeletOptions): MeteredOptions {
  const { nodeName, runtime, metrics = new Metrics(), clock = systemClock } = options;
  const ownMetrics = kubeletMetrics(metrics, { nodeName, runtime: runtime.containers, clock });
  return { ...options, metrics, ownMetrics, runtime: withOperationMetrics(runtime, metrics, clock) };
}

function directoriesOf(options: KubeletOptions) {
  const { dataDirectory, logDirectory, devicePluginDirectory, volumeDirectory, sharedVolumeDirectory } = options;
  const nodeDirectories: NodeDirectories = {
    log: resolve(logDirectory ?? join(dataDirectory, 'var-log')),
    devicePlugins: resolve(devicePluginDirectory ?? join(dataDirectory, 'device-plugins')),
    hostPaths: options.runtime.isMachine === true ? undefined : resolve(dataDirectory, 'host-paths'),
  };
  return {
    nodeDirectories,
    podsDirectory: podsDirectoryIn(dataDirectory),
    logsDirectory: join(nodeDirectories.log, 'pods'),
    layersDirectory: join(dataDirectory, 'kept-layers'),
    provisionedDirectory: volumeDirectory ?? sharedVolumeDirectory,
    // Nodes that share their volumes share a machine, and so its ids.
    userRangesDirectory: join(sharedVolumeDirectory ?? dataDirectory, '.user-ranges'),
  };
}

async function openLogs(options: KubeletOptions): Promise<PodLogs> {
  const { dataDirectory, runtime, logger } = options;
  const { log: directory } = directoriesOf(options).nodeDirectories;
  const pathInPods = runtime.plainProcesses ? directory : usualDirectories.log;
  const logs = openPodLogs({ directory, pathInPods, formerDirectory: join(dataDirectory, 'logs'), logger });
  await logs.linkAll(runtime.containers);
  return logs;
}

function manageDevices(
  options: KubeletOptions,
  context: Pick<DeviceManagerOptions, 'group' | 'changed' | 'clock'>,
): DeviceManager {
  return createDeviceManager({
    ...context,
    directory: directoriesOf(options).nodeDirectories.devicePlugins,
    checkpointFile: join(options.dataDirectory, 'devices.json'),
    injectsCdiDevices: options.runtime.injectsCdiDevices === true,
    logger: options.logger,
  });
}

interface PodDependencies extends Omit<
  Parameters<typeof createPodAdmission>[0],
  'client' | 'pods' | 'allowedUnsafeSysctls'
> {
  readonly csi: NodeCsi;
  readonly devices: DeviceManager;
  readonly logs: PodLogs;
  readonly localMounts: LocalMounts;
  readonly events: EventRecorder;
  readonly clock: Clock;
}

/** The pod manager, behind its admission. */
function managePods(
  options: MeteredOptions,
  { csi, devices, logs, localMounts, events, clock, ...admitting }: PodDependencies,
): PodManager {
  const { runtime: nodeRuntime, client, dns, staticPodPath, imageFallback = false, logger } = options;
  const { allowedUnsafeSysctls = [] } = options;
  const pods: PodManager = createPodManager({
    ...directoriesOf(options),
    logs,
    devices,
    nodeRuntime,
    client,
    node: admitting.node,
    metrics: options.ownMetrics,
    dns,
    podCidrs: options.podRoutes?.clusterRanges ?? [],
    localMounts,
    staticPodPath,
    imageFallback,
    seccompDefault: options.seccompDefault ?? kubeletDefaults.seccompDefault,
    allowedUnsafeSysctls,
    policiesLoadedFile: options.policiesLoadedFile,
    sharedImages: options.imageServers && createSharedImages(client, options.imageServers),
    admission: createPodAdmission({ ...admitting, client, allowedUnsafeSysctls, pods: () => pods.list() }),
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
  readonly events: EventRecorder;
  /** Called when the node's pressure conditions change. */
  readonly changed: () => void;
  readonly clock: Clock;
}

/** Usage statistics, and the two parts that reclaim resources: image garbage collection and evictions. */
function manageResources(options: MeteredOptions, { pods, csi, events, changed, clock }: ResourceDependencies) {
  const { nodeName, dataDirectory, runtime, imageGc: limits = defaultImageGcLimits, logger } = options;
  const { containers, images, stats } = runtime;
  const record = (event: EventDraft): void =>
    events.record({ apiVersion: 'v1', kind: 'Node', metadata: { name: nodeName, uid: nodeName } }, event);
  const usage = createUsage({ runtime, directory: dataDirectory, volumesOf: csi.statsOf, clock });
  options.metrics.collect(async () => {
    const ofCsi = pods.list().flatMap((pod) => csi.statsOf(podIdentityOf(pod).uid));
    return volumeMetrics([...ofCsi, ...(await options.ownMetrics.volumes.localStats())]);
  });
  const sharedImageIds =
    options.imageServers && (async () => (await readSharedImages(options.client)).map(({ id }) => id));
  const imageGc =
    images && createImageGc({ runtime: containers, images, limits, sharedImageIds, record, clock, logger });
  const evictions = createEvictions({
    settings: options.eviction,
    usage,
    disk: { stats, ...directoriesOf(options) },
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
  const { nodeName, nodeAddress, ipv6, dataDirectory, runtimeAdvice, eviction } = options;
  const { labels = {}, maxPods = kubeletDefaults.maxPods, reserved = [] } = options;
  const hostAddresses = [nodeAddress, ...(ipv6 ? [ipv6.nodeAddress] : [])];
  const thresholds = eviction?.thresholds ?? [];
  return { nodeName, labels, hostAddresses, maxPods, dataDirectory, reserved, thresholds, runtimeAdvice };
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
    ...listener
  } = options.server;
  return startKubeletServer({
    ...listener,
    access: createAccess({ client, nodeName, authorizationMode, anonymousAuth, clock, logger }),
    runtime: runtime.containers,
    streaming: runtime.streaming,
    nodeName,
    pods: pods.list,
    probeCounts: pods.probeCounts,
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

/** Renews the node lease and the kubelet's certificates. Both wait for the registration, which is more urgent. */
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
