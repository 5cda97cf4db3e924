/**
 * Assembles the components that run the node's pods. This is the only file that depends on all of them, and it passes
 * each component just the dependencies that it needs. The components that all pods share are created first, followed by
 * those that each pod worker gets.
 */
import { type Container, type Node, type Pod } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { endAll, errorMessageOf, systemRandomness, type Clock, type Logger, type TaskGroup } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import { isRootOfMachine } from '@flotilla/linux';
import type { PodAdmission } from './admission/admission.ts';
import { portClashes } from './admission/port-clash.ts';
import { createFieldChecks } from './admission/unsupported-fields.ts';
import type { NodeDns } from './container/config/dns-config.ts';
import { createRuntimeConfigs } from './container/config/runtime-configs.ts';
import { createServiceCache } from './container/config/service-variables.ts';
import { containerStarter, sandboxStarter } from './container/container-starter.ts';
import { openPullRecords } from './container/pull-records.ts';
import { createPolicyGate } from './container/policy-gate.ts';
import { createContainerStops, type ContainerStops } from './container/container-stops.ts';
import { withHostPrograms } from './container/host-programs.ts';
import { createImagePuller } from './container/image-pull.ts';
import {
  type Replicas,
  type ReplicasWrapper,
  admissionHooks,
  imageHooks,
  networkHooks,
  runHooks,
} from './docker/hooks.ts';
import { createResizer } from './container/resizer.ts';
import type { SharedImages } from './container/shared-images.ts';
import type { DeviceManager } from './devices/device-manager.ts';
import type { NodeClaims } from './dra/node-claims.ts';
import type { NodeDescription } from './node/node-description.ts';
import { stopAllPods } from './shutdown/stop-pods.ts';
import type { RecordPodEvent } from './pod/pod-events.ts';
import type { PodLogs } from './pod/pod-logs.ts';
import { readEnforcedLevel } from './pod/pod-security.ts';
import { hookRunner } from './probe/check.ts';
import { createProber } from './probe/prober.ts';
import { createMirrorPods } from './static-pods/mirror-pods.ts';
import { followStaticPods } from './static-pods/static-pods.ts';
import { createTargetChecks } from './pod/chosen-targets.ts';
import type { KubeletMetrics } from './stats/own-metrics.ts';
import { createStatusManager } from './status/status-manager.ts';
import { createConfigWatches } from './volume/projected/config-watches.ts';
import type { NodeCsi } from './volume/csi-volumes.ts';
import type { PodFreezer } from './volume/pod-freezer.ts';
import type { LocalMounts } from './volume/local-mounts.ts';
import type { NodeDirectories } from './volume/node-directories.ts';
import { openPodDirectories } from './volume/pod-directories.ts';
import { type StandardPaths, createStandardPaths } from './volume/standard-paths.ts';
import { createPodVolumes } from './volume/pod-volumes.ts';
import { createPodCertificates } from './volume/projected/pod-certificates.ts';
import { createTrustBundles } from './volume/projected/trust-bundles.ts';
import { createPodTokens } from './volume/projected/service-account-tokens.ts';
import { createContainerSync } from './worker/container-sync.ts';
import { createPodCleanup } from './worker/pod-cleanup.ts';
import { createPodDispatcher, type PodDispatcher } from './worker/pod-dispatcher.ts';
import { PodWorker, type PodParts, type WorkerHandle } from './worker/pod-worker.ts';
import { statusGenerator } from './worker/status-generator.ts';

export interface PodManagerOptions {
  readonly nodeRuntime: NodeRuntime;
  readonly client: ApiClient;
  readonly node: NodeDescription;
  readonly metrics: KubeletMetrics;
  readonly dns: NodeDns | undefined;
  /** The CIDRs of all pods in the cluster. Empty if the kubelet does not know them. */
  readonly podCidrs: readonly string[];
  readonly podsDirectory: string;
  /** The directory that CSI and DRA drivers call the kubelet directory. */
  readonly driversDirectory: string;
  readonly logsDirectory: string;
  readonly logs: PodLogs;
  readonly nodeDirectories: NodeDirectories;
  readonly localMounts: LocalMounts;
  readonly freezer: PodFreezer;
  readonly replicasDirectory: string;
  readonly pullRecordsDirectory: string;
  readonly wrapReplicas?: ReplicasWrapper | undefined;
  readonly userRangesDirectory: string;
  readonly provisionedDirectory: string | undefined;
  readonly staticPodPath: string | undefined;
  readonly imageFallback: boolean;
  readonly seccompDefault: boolean;
  readonly allowedUnsafeSysctls: readonly string[];
  readonly policiesLoadedFile: string | undefined;
  readonly guardedCniDirectory?: string | undefined;
  readonly sharedImages: SharedImages | undefined;
  readonly registryProxy?: string | undefined;
  readonly admission: PodAdmission;
  readonly csi: NodeCsi;
  readonly devices: DeviceManager;
  readonly claims: NodeClaims;
  readonly recordEvent: RecordPodEvent;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the Node object, which owns the mirror pods, or undefined until the Node is registered. */
  currentNode(): Node | undefined;
}

export interface PodManager {
  readonly list: PodDispatcher['list'];
  readonly kill: PodDispatcher['kill'];
  readonly wake: PodDispatcher['wake'];
  readonly probeCounts: PodDispatcher['probeCounts'];
  readonly replicas: Pick<Replicas, 'findLog' | 'imageIds'>;
  start(group: TaskGroup): void;
  /** Resolves when the latest statuses of these pods are written, or the signal is aborted. */
  flushStatuses(pods: readonly Pod[], signal: AbortSignal): Promise<void>;
  /** Stops the pod workers, but leaves their pods running. */
  close(): Promise<void>;
  /**
   * Stops all containers and sandboxes on the node. Call it after `close`.
   * @param kill when this signal is aborted, the remaining containers are killed immediately
   */
  stopAllPods(specs: readonly Pod[], kill: AbortSignal): Promise<void>;
}

function openDirectories(options: PodManagerOptions, listPods: () => readonly Pod[]): StandardPaths {
  const { plainProcesses, fileOwners } = options.nodeRuntime;
  const isPassable = plainProcesses !== undefined && fileOwners !== undefined;
  const directories = openPodDirectories({ onDisk: options.podsDirectory, isPassable });
  return createStandardPaths({ ...options, directories, canMount: !plainProcesses && isRootOfMachine(), listPods });
}

export function createPodManager(options: PodManagerOptions): PodManager {
  const { nodeRuntime, client, node, logs, admission, recordEvent, clock, logger } = options;
  const { containers: runtime, streaming, dial, images, plainProcesses } = nodeRuntime;
  const { nodeName } = node;
  const { csi, devices, claims } = options;

  const statuses = createStatusManager({ client, logger });
  const services = createServiceCache({ client, clock, logger });
  const configWatches = createConfigWatches({ client, clock, logger });
  const listPods = (): readonly Pod[] => dispatcher.list();
  const { directories, ...standardPaths } = openDirectories(options, listPods);
  const isTenantPod = async (pod: Pod, signal: AbortSignal): Promise<boolean> =>
    (await readEnforcedLevel(client, pod, signal)) !== undefined;
  const replicas = imageHooks.openReplicas({
    ...options,
    runtime: nodeRuntime,
    directory: options.replicasDirectory,
    listPods,
    listServices: () => services.listIfSynced(),
    isTenantPod,
  });
  const cleanup = createPodCleanup({ runtime, directories, csi, devices, claims, replicas, logs });
  const targets = createTargetChecks({ ...options, services, pods: listPods });
  const runHook = hookRunner({ runtime, dial, targets, recordEvent, clock });
  const createStops = (signal: AbortSignal): ContainerStops =>
    createContainerStops({ runtime, streaming, runHook, recordEvent, clock, logger }, signal);

  const forConfigs = { ...options, runtime, services, plainProcesses, listPods, isTenantPod };
  const configs = createRuntimeConfigs({ ...forConfigs, replicas });
  const shared = { listPods, directories, replicas, services, configWatches, configs, targets, runHook, createStops };
  const createParts = podPartsFactory(options, { ...shared, standardPaths });
  const pullsImages = images !== undefined;
  const createWorker = (pod: Pod): PodWorker =>
    new PodWorker(pod, {
      runtime,
      client,
      admission,
      statuses,
      cleanup,
      recordEvent,
      pullsImages,
      metrics: options.metrics,
      clock,
      logger,
      createParts,
    });

  const mirrorChanged = (): void => mirrorPods.resync();
  const dispatcher = createPodDispatcher({
    nodeName,
    client,
    runtime,
    statuses,
    cleanup,
    metrics: options.metrics,
    clock,
    logger,
    createWorker,
    mirrorChanged,
  });
  const { staticPods, mirrorPods: mirrors } = dispatcher;
  const mirrorPods = createMirrorPods({ client, clock, logger, node: options.currentNode, staticPods, mirrors });

  return {
    list: dispatcher.list,
    kill: dispatcher.kill,
    wake: dispatcher.wake,
    probeCounts: dispatcher.probeCounts,
    replicas,
    start(group) {
      for (const part of [statuses, services, dispatcher]) part.start(group);
      const { staticPodPath: directory } = options;
      const changed = dispatcher.setStaticPods;
      if (directory === undefined) changed([]);
      else
        group.run('static pods', (signal) => followStaticPods({ directory, nodeName, clock, logger, changed }, signal));
      const hosts = { services, configs, waitForPods: dispatcher.waitForPods, clock, logger };
      group.run('hosts files', (signal) => networkHooks.followHosts(hosts, signal));
      group.run('mirror pods', mirrorPods.run);
      group.run('runtime notices', (signal) => recordRuntimeNotices(options, signal));
    },
    async flushStatuses(pods, signal) {
      await Promise.all(pods.map((pod) => statuses.delivered(pod, signal)));
    },
    async close() {
      await dispatcher.close();
      await configWatches.close();
    },
    stopAllPods(specs, kill) {
      const freeMemory = (): Promise<void> =>
        directories.freeMemory().catch((error: unknown) => {
          logger.warn('failed to remove memory-backed volumes', { reason: errorMessageOf(error) });
        });
      // `endAll` frees the memory-backed volumes even if stopping the pods fails. Stopping fails if `flotilla up` was
      // killed, because the cluster's Linux namespaces end with it.
      return endAll([() => stopAllPods(specs, { runtime, clock, kill, createStops }), freeMemory]);
    },
  };
}

/** The parts that all pods of the node share. */
interface SharedParts {
  readonly listPods: () => readonly Pod[];
  readonly replicas: Replicas;
  readonly directories: ReturnType<typeof openPodDirectories>;
  readonly standardPaths: Omit<StandardPaths, 'directories'>;
  readonly services: ReturnType<typeof createServiceCache>;
  readonly configWatches: ReturnType<typeof createConfigWatches>;
  readonly configs: ReturnType<typeof createRuntimeConfigs>;
  readonly targets: ReturnType<typeof createTargetChecks>;
  readonly runHook: ReturnType<typeof hookRunner>;
  readonly createStops: (signal: AbortSignal) => ContainerStops;
}

/** Returns the function that assembles the parts of one pod's worker. */
function podPartsFactory(options: PodManagerOptions, shared: SharedParts) {
  const { nodeRuntime, client, node, admission, csi, claims, recordEvent, clock, logger } = options;
  const { containers: runtime, dial, images, stats, fileOwners, ignores, rejects, podLimits } = nodeRuntime;
  const { ownUser, userNamespaceProblem } = nodeRuntime;
  const { directories, services, configWatches, configs, targets, runHook, createStops } = shared;
  const ignoredAnnotations = images ? [] : admissionHooks.annotations;
  const pullRecords = images && openPullRecords(options.pullRecordsDirectory, images);
  const openTrustBundles = createTrustBundles({ client, clock, logger });
  const awaitPolicies = createPolicyGate(options.policiesLoadedFile, clock);
  const startSandbox = sandboxStarter({ ...options, runtime, configs, awaitPolicies, listPods: shared.listPods });
  const hostPrograms = { runtime: nodeRuntime, imageFallback: options.imageFallback, client, recordEvent };
  // `services.list()` is complete here, because building the container's environment has already waited for the cache
  // to sync.
  const clashesOf = (pod: Pod, container: Container): readonly string[] =>
    nodeRuntime.podsHaveOwnPorts ? [] : portClashes({ pod, container, services: services.list() });

  return (pod: Pod, { stopped, unwanted, probeListener, wake, reportStatus }: WorkerHandle): PodParts => {
    const prober = createProber({ runtime, dial, targets, freezer: options.freezer, clock, ...probeListener });
    const stops = createStops(stopped);
    const requesting = { client, clock, randomness: systemRandomness, logger };
    const mountsImages = nodeRuntime.mountsImages === true;
    const volumes = createPodVolumes(
      {
        client,
        runtime: nodeRuntime,
        configWatches,
        csi,
        metrics: options.metrics.volumes,
        tokens: createPodTokens(requesting),
        openTrustBundles,
        openCertificates: (changed) => createPodCertificates(requesting, changed),
        directories,
        standardPaths: shared.standardPaths,
        nodeDirectories: options.nodeDirectories,
        localMounts: options.localMounts,
        fileOwners,
        ownUser,
        mountsImages,
        recordEvent,
        node,
        clock,
      },
      wake,
    );
    const resizer = createResizer(pod, { runtime, stats, rejectionOf: admission.admitResize });
    const puller = createImagePuller({
      images,
      pullRecords,
      sharedImages: options.sharedImages,
      registryProxy: options.registryProxy,
      client,
      targets,
      recordEvent,
      clock,
    });
    const hookFailures = runHooks.createHookFailures();
    const startContainer = containerStarter({
      runtime,
      configs,
      puller: imageHooks.withReplicaImages(withHostPrograms(puller, hostPrograms), shared.replicas, images),
      volumePuller: puller,
      logs: options.logs,
      stops,
      runHook,
      recordEvent,
      onHookFailure: hookFailures.record,
      onStartFailure: options.metrics.userNamespaced.countFailure,
      portClashes: clashesOf,
    });
    const fieldChecks = createFieldChecks({
      ignores,
      rejects,
      podLimits,
      userNamespaceProblem,
      ignoredAnnotations,
      recordEvent,
    });
    const steps = { fieldChecks, claims, volumes, startSandbox, startContainer, resizer, stops };
    const sync = createContainerSync(steps, {
      runtime,
      prober,
      recordEvent,
      clock,
      logger,
      signal: unwanted,
      wake,
      reportStatus,
      counters: options.metrics.userNamespaced,
    });
    const pause = runHooks.createPause(pod, options.freezer);
    const statusOf = statusGenerator({ ...options, prober, sync, resizer, hookFailures, pause });
    return { prober, stops, volumes, sync, pause, statusOf };
  };
}

/** Records the runtime's notices about pods as Events on those pods. */
async function recordRuntimeNotices(
  { nodeRuntime, recordEvent }: PodManagerOptions,
  signal: AbortSignal,
): Promise<void> {
  for await (const { pod, ...event } of nodeRuntime.notices({ signal })) {
    recordEvent({ metadata: { name: pod.name, namespace: pod.namespace, uid: pod.uid } }, event);
  }
}
