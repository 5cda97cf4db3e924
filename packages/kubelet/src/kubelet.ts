/**
 * The node agent: registers its node, runs the pods that are bound to it, reports their status, and serves their logs.
 *
 * The kubelet starts nothing that the API server did not bind to its node; a kubelet that dies takes no pod with it,
 * and the next one on the directory adopts or ends every process it finds; `close` leaves either all pods running or no
 * process at all. The container runtime is given to the kubelet, and outlives it.
 */
import { setMaxListeners } from 'node:events';
import { join } from 'node:path';
import { type Pod, gitVersion, isFinished, quantityUnits, services } from '@flotilla/api';
import { createEventRecorder, createInformer, type ApiClient, type EventDraft } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type Running,
  createTaskGroup,
  markHandled,
  messageOf,
  systemClock,
  systemRandomness,
  timeoutSignal,
} from '@flotilla/base';
import type { NodeRuntime, RuntimeService } from '@flotilla/cri';
import { claimDirectory, nodeArchitecture, nodeOperatingSystem } from '@flotilla/linux';
import { createPodRoutes, type NodeIpv6, type PodRouteSettings } from '@flotilla/network';
import { keepRenewed, type RenewalOptions } from './certificates/renewal.ts';
import { configurationOf, kubeletDefaults } from './configuration.ts';
import { createEvictions } from './eviction/evictions.ts';
import type { EvictionSettings } from './eviction/thresholds.ts';
import { allocatableOf, type Reserved } from './node/allocatable.ts';
import { collectImages, defaultImageGcLimits, removeUnusedImages, type ImageGcLimits } from './node/image-gc.ts';
import { machineCapacity, machineHostname, systemInfo } from './node/machine.ts';
import { createNodeAgent } from './node/node-agent.ts';
import { keepNodeLease } from './node/node-lease.ts';
import { allocatableFor, placementRefusalOf, refusalOf, resizeRefusalOf } from './admission/admission.ts';
import type { NodeDns } from './container/config/dns-config.ts';
import { endPodsInOrder, type ShutdownPeriod } from './node/shutdown.ts';
import { endAllPods } from './worker/stop-all-pods.ts';
import { isStatic } from './pod/pod-source.ts';
import { createMirrorPods } from './static-pods/mirror-pods.ts';
import { createPodDispatcher } from './worker/pod-dispatcher.ts';
import { identityOf } from './pod/pod-identity.ts';
import { portClashes } from './admission/port-clash.ts';
import { followStaticPods } from './static-pods/static-pods.ts';
import { createStatusManager } from './status/status-manager.ts';
import type { PodSurroundings } from './worker/surroundings.ts';
import { createConfigWatches } from './volume/config-watches.ts';
import { openPodDirectories } from './volume/pod-directories.ts';
import { createAccess, type AuthorizationMode } from './server/access.ts';
import { startKubeletServer, type KubeletTls } from './server/kubelet-server.ts';
import { createUsage } from './stats/usage.ts';

export interface KubeletOptions {
  readonly nodeName: string;
  readonly clusterId: string;
  /** Holds volumes and logs. */
  readonly dataDirectory: string;
  /** Runs the containers. The caller closes it, after the kubelet. */
  readonly runtime: NodeRuntime;
  /** Advice on how to give the node a better runtime; the Node says it behind the runtime's version. Default: nothing. */
  readonly runtimeAdvice?: string | undefined;
  /** The node's client of the API server. The kubelet does not close it. */
  readonly client: ApiClient;
  /** Address of the node, and of pods in its network. */
  readonly nodeAddress: string;
  /** Range of the addresses that the runtime gives to pods, as the Node says it. */
  readonly podCidr: string | undefined;
  /** The IPv6 address and range, in a dual-stack cluster. */
  readonly ipv6?: NodeIpv6 | undefined;
  /** Routes to the pods of other nodes, for a kubelet on a machine of its own. Default: the kubelet sets no routes. */
  readonly podRoutes?: PodRouteSettings | undefined;
  /** DNS settings for the pods' /etc/resolv.conf. Default: the runtime's. */
  readonly dns?: NodeDns;
  readonly server: {
    readonly host: string;
    /** 0 for any. */
    readonly port: number;
    readonly tls: KubeletTls;
    /** Default: `Webhook`, the API server decides who may do what. */
    readonly authorizationMode?: AuthorizationMode;
    /** Default: false. */
    readonly anonymousAuth?: boolean;
  };
  /** The certificates that the kubelet gets and renews by itself. Default: none; it goes on with those that it is given. */
  readonly ownCertificates?: {
    readonly client?: Pick<RenewalOptions, 'certificate' | 'kept' | 'onRenewed'> | undefined;
    readonly serving?: Pick<RenewalOptions, 'certificate' | 'kept'> | undefined;
  };
  /** Further labels of the node. */
  readonly labels?: Readonly<Record<string, string>>;
  /** Directory of the files that describe static pods. Default: there are none. */
  readonly staticPodPath?: string | undefined;
  /** Default: 110. */
  readonly maxPods?: number;
  readonly imageGc?: ImageGcLimits;
  /** The thresholds at which pods are evicted. Default: none. */
  readonly eviction?: EvictionSettings;
  /** Resources kept from pods: for the system, for the kubelet. Default: nothing. */
  readonly reserved?: readonly Reserved[];
  /** Default: 40. */
  readonly nodeLeaseDurationSeconds?: number;
  /** How pods end with `close`, if it ends them. Default: all at once, within 1.5 s. */
  readonly shutdownPeriods?: readonly ShutdownPeriod[];
  /** True: `close` ends all pods; false: they run on, and the next kubelet adopts them. */
  readonly stopPodsOnClose: boolean;
  readonly logger: Logger;
  readonly clock?: Clock;
}

export interface Kubelet extends Running {
  readonly nodeName: string;
  /** Port of the HTTPS server. */
  readonly port: number;
  /** Resolves when the Node is registered and says Ready. */
  readonly registered: Promise<void>;
}

/** A pod does not wait longer than this for the variables of services. */
const servicesPatienceMs = 10_000;

/** How long pods have for a graceful end when the kubelet is closed. */
const closeGraceSeconds = 1.5;

/** How long a node that shuts down tries to report that, and the final status of its pods. */
const lastWordsMs = 3_000;

/**
 * Starts the kubelet. It is up when it serves; it joins the cluster as soon as the API server answers (`registered`).
 * @throws OperatingError `DATA_DIR_FOREIGN`, and Node's own errors of listening
 */
export async function startKubelet(options: KubeletOptions): Promise<Kubelet> {
  const { nodeName, clusterId, dataDirectory, client, nodeAddress, podCidr, logger, clock = systemClock } = options;
  const { ipv6 } = options;
  const hostAddresses = [nodeAddress, ...(ipv6 ? [ipv6.nodeAddress] : [])];
  const { containers: runtime, dial, images } = options.runtime;
  claimDirectory(dataDirectory, { clusterId, nodeName });
  const capacity = machineCapacity({ maxPods: options.maxPods ?? kubeletDefaults.maxPods, directory: dataDirectory });
  const { eviction: settings, reserved = [] } = options;
  const allocatable = allocatableOf(capacity, { reserved, thresholds: settings?.thresholds ?? [] });
  const nodeLabels = {
    'kubernetes.io/hostname': nodeName,
    'kubernetes.io/os': nodeOperatingSystem,
    'kubernetes.io/arch': nodeArchitecture,
    ...options.labels,
  };
  const events = createEventRecorder({ client, component: 'kubelet', host: nodeName, clock, logger });
  const statuses = createStatusManager({ client, logger });
  const { runtime_name: runtimeName, runtime_version: runtimeVersion } = await runtime.version();
  const advice = options.runtimeAdvice === undefined ? '' : ` (${options.runtimeAdvice})`;
  const serviceInformer = createInformer(client, services, { clock, logger });
  const configWatches = createConfigWatches({ client, clock, logger });
  const { fileOwners, plainProcesses } = options.runtime;
  const podsDirectory = join(dataDirectory, 'pods');
  const isPassable = plainProcesses !== undefined && fileOwners !== undefined;
  const directories = openPodDirectories({ onDisk: podsDirectory, nodeName, isPassable });
  let isShuttingDown = false;
  /**
   * The uids of the admitted pods. A pod holds its resources from admission on, even before its status says that it has
   * started.
   */
  let admitted: ReadonlySet<string> = new Set();
  const holdsResources = (pod: Pod): boolean =>
    (pod.status?.startTime !== undefined || admitted.has(identityOf(pod).uid)) && !isFinished(pod);
  const surroundings: PodSurroundings = {
    runtime,
    dial,
    images,
    stats: options.runtime.stats,
    fileOwners,
    plainProcesses,
    mountsImages: options.runtime.mountsImages === true,
    ignores: options.runtime.ignores,
    rejects: options.runtime.rejects,
    configWatches,
    randomness: systemRandomness,
    hasProgram: (program) => options.runtime.hasProgram?.(program) ?? false,
    runtimeName,
    client,
    dns: options.dns,
    statuses,
    events,
    clock,
    logger,
    node: {
      nodeName,
      hostAddresses,
      allocatable,
      hostname: machineHostname,
      memoryBytes: quantityUnits(capacity.memory),
    },
    podsDirectory,
    directories,
    logsDirectory: join(dataDirectory, 'logs'),
    async services() {
      const timeout = timeoutSignal(servicesPatienceMs);
      await serviceInformer.waitForSync(timeout).catch((error: unknown) => {
        if (!timeout.aborted) throw error;
      });
      return serviceInformer.list();
    },
    portClashes(pod, container) {
      if (options.runtime.podsHaveOwnPorts) return [];
      // The services are loaded by now: the container's environment has waited for them.
      return portClashes({ pod, container, services: serviceInformer.list() });
    },
    async refusalOf(pod, signal) {
      const sources = { client, nodeName, labels: nodeLabels, known: nodeAgent.current(), signal };
      const misplaced = await placementRefusalOf(pod, sources);
      const room = await allocatableFor(pod, allocatable, sources);
      if (isShuttingDown) return { reason: 'NodeShutdown', message: 'Pod was rejected as the node is shutting down.' };
      const others = othersOf(pod);
      const refusal = evictions.refusalOf(pod) ?? misplaced ?? refusalOf({ pod, others, allocatable: room });
      const holders = refusal || isStatic(pod) ? others : [...others, pod];
      admitted = new Set(holders.map((one) => identityOf(one).uid));
      return refusal;
    },
    resizeRefusalOf: (pod) => resizeRefusalOf({ pod, others: othersOf(pod), allocatable }),
  };
  const dispatcher = createPodDispatcher(surroundings, { nodeName, mirrorChanged: () => mirrors.look() });
  const othersOf = (pod: Pod): readonly Pod[] =>
    dispatcher.pods.filter((one) => identityOf(one).uid !== identityOf(pod).uid && holdsResources(one));
  const mirrors = createMirrorPods({
    client,
    clock,
    logger,
    node: () => nodeAgent.current(),
    statics: () => dispatcher.statics,
    mirrors: () => dispatcher.mirrors,
  });
  const usage = createUsage({ runtime: options.runtime, directory: dataDirectory, clock });
  const recordAboutNode = (event: EventDraft): void =>
    events.record({ apiVersion: 'v1', kind: 'Node', metadata: { name: nodeName, uid: nodeName } }, event);
  const evictions = createEvictions({
    settings,
    usage,
    disk: { ...surroundings, stats: options.runtime.stats },
    clock,
    logger,
    pods: () => dispatcher.pods,
    evict: (pod, notice) => dispatcher.giveUp(pod, notice),
    freeDisk: async () => {
      if (images) await removeUnusedImages({ runtime, images, clock, logger });
    },
    changed: () => nodeAgent.look(),
    record: recordAboutNode,
  });

  const {
    authorizationMode = kubeletDefaults.authorizationMode,
    anonymousAuth = kubeletDefaults.anonymousAuth,
    ...listening
  } = options.server;
  const server = await startKubeletServer({
    ...listening,
    access: createAccess({ client, nodeName, authorizationMode, anonymousAuth, clock, logger }),
    runtime,
    streaming: options.runtime.streaming,
    clock,
    logger,
    pods: () => dispatcher.pods,
    nodeName,
    usage,
    probeCounts: () => dispatcher.probeCounts(),
    configuration: configurationOf(options),
  });
  const routes =
    options.podRoutes &&
    createPodRoutes({ ...options.podRoutes, client, clock, logger, changed: (): void => nodeAgent.look() });
  const nodeAgent = createNodeAgent({
    client,
    name: nodeName,
    labels: nodeLabels,
    podCidrs: [podCidr, ipv6?.podCidr].filter((cidr) => cidr !== undefined),
    status: {
      capacity,
      allocatable,
      addresses: [
        ...hostAddresses.map((address) => ({ type: 'InternalIP', address })),
        { type: 'Hostname', address: nodeName },
      ],
      daemonEndpoints: { kubeletEndpoint: { Port: server.port } },
      nodeInfo: systemInfo({ kubelet: gitVersion, runtime: `${runtimeName}://${runtimeVersion}${advice}` }),
    },
    unready: async () => (isShuttingDown ? 'node is shutting down' : (routes?.problem() ?? runtimeProblem(runtime))),
    pressure: () => evictions.conditions,
    clock,
    logger,
  });

  const group = createTaskGroup();
  setMaxListeners(0, group.signal);
  const registered = nodeAgent.registered(group.signal);
  // If the kubelet closes early, a caller that does not await the registration must not get an unhandled rejection.
  markHandled(registered);
  nodeAgent.start(group);
  routes?.start(group);
  statuses.start(group);
  serviceInformer.start(group);
  dispatcher.start(group);
  const { staticPodPath: directory } = options;
  const keepStatic = (pods: readonly Pod[]): void => dispatcher.keepStatic(pods);
  if (directory === undefined) keepStatic([]);
  else {
    const files = { directory, nodeName, clock, logger, changed: keepStatic };
    group.run('static pods', (signal) => followStaticPods(files, signal));
  }
  group.run('mirror pods', (signal) => mirrors.run(signal));
  evictions.start(group);
  group.run('runtime notices', async (signal) => {
    for await (const { pod, ...event } of options.runtime.notices({ signal })) {
      const { name, namespace, uid } = pod;
      events.record({ apiVersion: 'v1', kind: 'Pod', metadata: { name, namespace, uid } }, event);
    }
  });
  if (images) {
    const limits = options.imageGc ?? defaultImageGcLimits;
    const gc = { runtime, images, limits, record: recordAboutNode, clock, logger };
    group.run('image garbage collection', (signal) => collectImages(gc, signal));
  }
  group.run('node lease', async (signal) => {
    const durationSeconds = options.nodeLeaseDurationSeconds ?? kubeletDefaults.nodeLeaseDurationSeconds;
    await registered;
    await keepNodeLease({ client, nodeName, node: nodeAgent.current, durationSeconds, clock, logger }, signal);
  });

  const renew = (renewal: Pick<RenewalOptions, 'certificate' | 'kept' | 'onRenewed'>): void =>
    group.run(`renewal of ${renewal.certificate.file}`, async (signal) => {
      // Register the node first; that is more urgent.
      await registered;
      await keepRenewed({ ...renewal, client, clock, randomness: systemRandomness, logger }, signal);
    });
  const { client: ownClient, serving } = options.ownCertificates ?? {};
  if (ownClient) renew(ownClient);
  if (serving) renew({ ...serving, onRenewed: (pair) => server.useCertificate(pair) });

  let closing: Promise<void> | undefined;
  /** Controllers replace the pods on other nodes while this node still reports how they end. */
  const shutDown = async (periods: readonly ShutdownPeriod[]): Promise<void> => {
    isShuttingDown = true;
    nodeAgent.look();
    const { pods } = dispatcher;
    await endPodsInOrder({ periods, pods, clock, giveUp: (pod, notice) => dispatcher.giveUp(pod, notice) });
    const patience = timeoutSignal(lastWordsMs);
    await Promise.all([nodeAgent.report(patience), ...pods.map((pod) => statuses.delivered(pod, patience))]);
  };
  const close = async (): Promise<void> => {
    const { stopPodsOnClose, shutdownPeriods = [] } = options;
    if (stopPodsOnClose && shutdownPeriods.length > 0) await shutDown(shutdownPeriods);
    await dispatcher.close();
    await configWatches.close();
    await group.close();
    const end = { pods: dispatcher.pods, graceSeconds: closeGraceSeconds };
    if (stopPodsOnClose) await endAllPods(surroundings, end);
    await routes?.close();
    events.close();
    await server.close();
  };
  return {
    nodeName,
    port: server.port,
    registered,
    stopped: group.stopped,
    close: () => (closing ??= close()),
  };
}

/** Why no container can be started, as Kubernetes says it of a node. */
async function runtimeProblem(runtime: RuntimeService): Promise<string | undefined> {
  const answer = await runtime.status().catch((error: unknown) => messageOf(error));
  if (typeof answer === 'string') return `container runtime is down: ${answer}`;
  const problem = answer.status.conditions.find((condition) => !condition.status);
  if (!problem) return undefined;
  const { type, reason, message } = problem;
  const subject = type === 'NetworkReady' ? 'container runtime network not ready' : 'container runtime not ready';
  return `${subject}: ${type}=false reason:${reason} message:${message}`;
}
