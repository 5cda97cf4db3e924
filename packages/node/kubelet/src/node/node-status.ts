/**
 * Registers the Node, and keeps its labels, capacity and conditions up to date. The status is written whenever it
 * differs from the desired status, even if another writer has changed it. Otherwise it is written only every five
 * minutes, because the node's Lease serves as the heartbeat.
 */
import {
  timestamp,
  deepEqual,
  isExtended,
  isReason,
  nodes,
  type Node,
  type NodeCondition,
  type NodeStatus,
  declaredFeatures,
} from '@flotilla/api';
import {
  type ApiClient,
  type Informer,
  createInformer,
  unlessAlreadyExists,
  unlessNotFound,
} from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type TaskGroup,
  Wakeup,
  errorMessageOf,
  isRecord,
  repeat,
  sleep,
} from '@flotilla/base';
import type { ImageService, RuntimeService } from '@flotilla/cri';
import type { DeviceManager } from '../devices/device-manager.ts';
import type { PressureCondition } from '../eviction/signals.ts';
import type { NodeDescription } from './node-description.ts';

export interface NodeStatusOptions {
  readonly client: ApiClient;
  readonly runtime: RuntimeService;
  readonly images: ImageService | undefined;
  readonly node: NodeDescription;
  readonly devices: Pick<DeviceManager, 'counts'>;
  /** The node's pod CIDRs, one per IP family. */
  readonly podCidrs: readonly string[];
  readonly kubeletPort: number;
  /**
   * Returns a reason, other than the runtime's status, why the node is not ready. Returns undefined if there is none.
   */
  unready(): string | undefined;
  pressure(): ReadonlySet<PressureCondition>;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface NodeStatusUpdater {
  start(group: TaskGroup): void;
  /** Triggers a sync. */
  resync(): void;
  /** Triggers a sync. Resolves when the Node is up to date, or when the signal is aborted. */
  flush(signal: AbortSignal): Promise<void>;
  /** Resolves once the Node is registered and Ready. */
  registered(signal: AbortSignal): Promise<void>;
  /**
   * Returns the Node as it was last written or observed, or undefined before it is registered. If the Node was deleted
   * and registered again, this is the new object.
   */
  current(): Node | undefined;
}

const [maxImages, maxNamesPerImage] = [50, 5];
const checkMs = 10_000;
const heartbeatMs = 300_000;
/**
 * The minimum delay between two writes, so that two writers that disagree about a field do not overwrite each other in
 * a tight loop.
 */
const writePauseMs = 500;

export function createNodeStatusUpdater(options: NodeStatusOptions): NodeStatusUpdater {
  const { client, clock, logger } = options;
  const name = options.node.nodeName;
  const informer = createInformer(client, nodes, { fieldSelector: `metadata.name=${name}`, clock, logger });
  const wakeup = new Wakeup();
  let current: Node | undefined;
  /**
   * The resolve functions of pending `flush` calls. Each is called only after a sync that started after the `flush`
   * call.
   */
  const flushers: (() => void)[] = [];
  let settle: () => void = () => undefined;
  const registered = new Promise<void>((resolve) => {
    settle = resolve;
  });

  const keep = async (signal: AbortSignal): Promise<void> => {
    await informer.waitForSync(signal);
    informer.onChange({ updated: wakeup.wake, deleted: wakeup.wake });
    let writtenAtMs = -Infinity;
    const backoff = { initialMs: 100, maxMs: 5_000 };
    const warning = { logger, message: 'failed to update the node status', fields: { node: name } };
    const round = async (): Promise<void> => {
      const due = clock.monotonicMs() - writtenAtMs >= heartbeatMs;
      const waiting = flushers.length;
      const node = await converge(options, { informer, due, signal });
      for (const resolve of flushers.splice(0, waiting)) resolve();
      if (node) writtenAtMs = clock.monotonicMs();
      current = node ?? informer.get(name) ?? (await client.resource(nodes).get({ name }, { signal }));
      settle();
      if (node) await sleep(clock, writePauseMs, signal);
    };
    await repeat(round, { clock, signal, periodMs: checkMs, backoff, wakeup, warning });
  };

  return {
    start(group) {
      informer.start(group);
      group.run('node', keep);
    },
    resync: wakeup.wake,
    flush: (signal) =>
      new Promise((resolve) => {
        flushers.push(resolve);
        signal.addEventListener('abort', () => resolve(), { once: true });
        wakeup.wake();
      }),
    current: () => current,
    registered: (signal) =>
      Promise.race([
        registered,
        new Promise<never>((_resolve, reject) => {
          const abort = (): void => reject(new Error('the kubelet was closed before its node was registered'));
          if (signal.aborted) abort();
          signal.addEventListener('abort', abort, { once: true });
        }),
      ]),
  };
}

interface Pass {
  readonly informer: Informer<Node>;
  /** True if the periodic status write is due, even though nothing may have changed. */
  readonly due: boolean;
  readonly signal: AbortSignal;
}

/**
 * Creates the Node if needed, and updates its labels and status. Returns the updated Node, or undefined if no write was
 * needed.
 */
async function converge(options: NodeStatusOptions, { informer, due, signal }: Pass): Promise<Node | undefined> {
  const { client, clock } = options;
  const { nodeName: name, labels } = options.node;
  const resource = client.resource(nodes);
  const known = informer.get(name) ?? (await create(options, signal));
  const conditions = conditionsOf(known, {
    problem: options.unready() ?? (await runtimeProblem(options.runtime)),
    pressure: options.pressure(),
    nowMs: clock.wallMs(),
  });
  const own = fixedStatusOf(options);
  const { advertised, withdrawn } = extendedResourcesOf(known, own);
  const wanted: NodeStatus = { ...own, allocatable: { ...advertised, ...own.allocatable }, conditions };
  const images = await imagesOf(options);
  const missing = Object.entries(labels).filter(([key, value]) => known.metadata.labels?.[key] !== value);
  let node: Node | undefined;
  if (missing.length > 0) {
    const body = { metadata: { labels: Object.fromEntries(missing) } };
    node = await resource.patch({ name }, { type: 'application/strategic-merge-patch+json', body }, { signal });
  }
  const hasImages = images === undefined || deepEqual(known.status?.images ?? [], images);
  if (!due && hasImages && withdrawn.length === 0 && isCurrent(known.status, wanted)) return node;
  const heartbeat = timestamp(clock.wallMs());
  // Replace the whole list, because a strategic merge patch merges addresses by type, and a dual-stack node has two
  // addresses of the same type.
  const addresses = [...(wanted.addresses ?? []), { $patch: 'replace' }];
  const body = {
    status: {
      ...wanted,
      allocatable: { ...wanted.allocatable, ...Object.fromEntries(withdrawn.map((resource) => [resource, null])) },
      addresses,
      images,
      conditions: conditions.map((one) => ({ ...one, lastHeartbeatTime: heartbeat })),
    },
  };
  const patch = { type: 'application/strategic-merge-patch+json', body } as const;
  return resource.patch({ name }, patch, { subresource: 'status', signal }).catch(async (error: unknown) => {
    if (isReason(error, 'Forbidden')) await releaseOldAddresses(options, known, signal);
    throw error;
  });
}

/**
 * An administrator advertises an extended resource by adding it to the Node's capacity. Returns those resources, which
 * are all allocatable, and the allocatable ones that were removed from the capacity.
 */
function extendedResourcesOf({ status }: Node, own: NodeStatus) {
  const { capacity = {}, allocatable = {} } = status ?? {};
  const isForeign = (resource: string): boolean => isExtended(resource) && own.capacity?.[resource] === undefined;
  return {
    advertised: Object.fromEntries(Object.entries(capacity).filter(([resource]) => isForeign(resource))),
    withdrawn: Object.keys(allocatable).filter((resource) => isForeign(resource) && capacity[resource] === undefined),
  };
}

/**
 * Removes the addresses that this node no longer has from its status. The admission plugin NodeIsolation rejects an
 * address that another Node lists, so two machines that have swapped addresses would otherwise block each other
 * forever.
 */
async function releaseOldAddresses(options: NodeStatusOptions, known: Node, signal: AbortSignal): Promise<void> {
  const [listed, own] = [known.status?.addresses ?? [], fixedStatusOf(options).addresses ?? []];
  const addresses = listed.filter((one) => own.some(({ address }) => address === one.address));
  if (addresses.length === listed.length) return;
  const patch = { type: 'application/merge-patch+json', body: { status: { addresses } } } as const;
  await options.client.resource(nodes).patch(known.metadata, patch, { subresource: 'status', signal });
}

async function create(options: NodeStatusOptions, signal: AbortSignal): Promise<Node> {
  const { client, podCidrs } = options;
  const { nodeName: name, labels } = options.node;
  const resource = client.resource(nodes);
  const node: Node = {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name, labels },
    spec: podCidrs[0] === undefined ? {} : { podCIDR: podCidrs[0], podCIDRs: podCidrs },
  };
  const present = await unlessNotFound(resource.get({ name }, { signal }));
  return (
    present ?? (await unlessAlreadyExists(resource.create(node, { signal }))) ?? resource.get({ name }, { signal })
  );
}

function fixedStatusOf({ node, devices, kubeletPort }: NodeStatusOptions): NodeStatus {
  const { nodeName, hostAddresses, nodeInfo, features } = node;
  const counts = devices.counts();
  const capacity = { ...counts.capacity, ...node.capacity };
  const allocatable = { ...counts.allocatable, ...node.allocatable };
  const addresses = [
    ...hostAddresses.map((address) => ({ type: 'InternalIP', address })),
    { type: 'Hostname', address: nodeName },
  ];
  const daemonEndpoints = { kubeletEndpoint: { Port: kubeletPort } };
  return { capacity, allocatable, addresses, daemonEndpoints, nodeInfo, features, declaredFeatures };
}

/**
 * Returns the node's largest images for its status, as Kubernetes does. Returns undefined if the runtime has no image
 * service or the call fails.
 */
async function imagesOf({ images: service, logger }: NodeStatusOptions): Promise<NodeStatus['images']> {
  const listed = await service?.listImages({}).catch((error: unknown) => {
    logger.debug('failed to list images', { reason: errorMessageOf(error) });
  });
  return listed?.images
    .toSorted((a, b) => b.size - a.size || a.id.localeCompare(b.id))
    .slice(0, maxImages)
    .map(({ repo_digests: digests, repo_tags: tags, size }) => ({
      names: [...digests.toSorted(), ...tags.toSorted()].slice(0, maxNamesPerImage),
      sizeBytes: size,
    }))
    .filter(({ names }) => names.length > 0);
}

/**
 * Returns the reason why the runtime cannot start containers, with Kubernetes' wording, or undefined if the runtime is
 * ready.
 */
async function runtimeProblem(runtime: RuntimeService): Promise<string | undefined> {
  const answer = await runtime.status().catch((error: unknown) => errorMessageOf(error));
  if (typeof answer === 'string') return `container runtime is down: ${answer}`;
  const problem = answer.status.conditions.find((condition) => !condition.status);
  if (!problem) return undefined;
  const { type, reason, message } = problem;
  const subject = type === 'NetworkReady' ? 'container runtime network not ready' : 'container runtime not ready';
  return `${subject}: ${type}=false reason:${reason} message:${message}`;
}

interface NodeHealth {
  /** The reason why the node is not ready, or undefined if it is ready. */
  readonly problem: string | undefined;
  readonly pressure: ReadonlySet<PressureCondition>;
  readonly nowMs: number;
}

function conditionsOf(known: Node, { problem, pressure, nowMs }: NodeHealth): NodeCondition[] {
  const ready =
    problem === undefined
      ? { status: 'True', reason: 'KubeletReady', message: 'kubelet is posting ready status' }
      : { status: 'False', reason: 'KubeletNotReady', message: problem };
  const verdicts = [
    ...pressureVerdicts.map(({ type, yes, no }) => {
      const isUnderPressure = pressure.has(type);
      return { type, status: isUnderPressure ? 'True' : 'False', ...(isUnderPressure ? yes : no) };
    }),
    { type: 'Ready', ...ready },
  ];
  return verdicts.map((verdict) => {
    const old = known.status?.conditions?.find(({ type }) => type === verdict.type);
    const changedAt = old?.status === verdict.status ? old.lastTransitionTime : undefined;
    return { ...verdict, lastTransitionTime: changedAt ?? timestamp(nowMs) };
  });
}

interface PressureVerdict {
  readonly type: PressureCondition;
  readonly yes: { readonly reason: string; readonly message: string };
  readonly no: { readonly reason: string; readonly message: string };
}

const pressureVerdicts: readonly PressureVerdict[] = [
  {
    type: 'MemoryPressure',
    yes: { reason: 'KubeletHasInsufficientMemory', message: 'kubelet has insufficient memory available' },
    no: { reason: 'KubeletHasSufficientMemory', message: 'kubelet has sufficient memory available' },
  },
  {
    type: 'DiskPressure',
    yes: { reason: 'KubeletHasDiskPressure', message: 'kubelet has disk pressure' },
    no: { reason: 'KubeletHasNoDiskPressure', message: 'kubelet has no disk pressure' },
  },
  {
    type: 'PIDPressure',
    yes: { reason: 'KubeletHasInsufficientPID', message: 'kubelet has insufficient PID available' },
    no: { reason: 'KubeletHasSufficientPID', message: 'kubelet has sufficient PID available' },
  },
];

/**
 * Returns true if the Node's status already matches the desired status. Fields that other writers have added are
 * ignored.
 */
function isCurrent(known: NodeStatus | undefined, wanted: NodeStatus): boolean {
  const { conditions = [], ...rest } = wanted;
  if (!includes(known, rest)) return false;
  return conditions.every(({ type, status, reason, message }) => {
    const old = known?.conditions?.find((one) => one.type === type);
    return old?.status === status && old.reason === reason && old.message === message;
  });
}

function includes(known: unknown, wanted: unknown): boolean {
  if (!isRecord(wanted) || !isRecord(known)) return deepEqual(known, wanted);
  return Object.entries(wanted).every(([field, value]) => value === undefined || includes(known[field], value));
}
