/**
 * Keeps the node's replicas (`DockerReplica`) from one pod to the next. Each has a directory:
 *
 *     replica.json    its `ReplicaRecord`
 *     files/          its writable layer, if the runtime can keep one
 *     log/            the log of its finished runs
 *
 * - A replica belongs to a namespace, which is taken from the pod's metadata and never from the pod's options.
 * - One pod runs a replica at a time, and a pod runs one replica at a time.
 * - A replica without a pod is removed unless its Service lists it. The list is on a Service because every node may
 *   read Services, even a node that has been switched off for a while.
 * - It is also removed if it exceeds the limits in `replica-limits.ts`. Its image does not count, because a tenant can
 *   just as well keep an image with a finished pod.
 */
import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import {
  type Pod,
  type Service,
  dockerOptionsOf,
  dockerServiceOptionsOf,
  isFinished,
  podResources,
  quantityUnits,
} from '@flotilla/api';
import { type Clock, OperatingError, errorMessageOf, isRecord, writeFileAtomically } from '@flotilla/base';
import type { ImageService } from '@flotilla/cri';
import { type DirectoryUsage, measureDirectoryUsage, readJson, removeTree } from '@flotilla/linux';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { type PodIdentity, podIdentityOf } from '../pod/pod-identity.ts';
import { findExcessReplicas } from './replica-limits.ts';
import { appendRunLog } from './replica-log.ts';

interface ReplicaRecord {
  readonly id: string;
  readonly service: string;
  /** The image as the pod's spec names it. A pod that names another image replaces the replica. */
  readonly imageName: string | undefined;
  /** Undefined if the replica runs the host's programs. */
  readonly imageId: string | undefined;
  /** The log of the latest run, until it has been appended to the replica's log. */
  readonly runLog: string | undefined;
  /** The last pod that used the replica. */
  readonly pod: PodIdentity;
  /** True if that pod has changed its options, and so no longer uses the replica. */
  readonly isReleased?: boolean;
  readonly usedAtMs: number;
  readonly isTenant: boolean;
  readonly limitBytes: number;
}

interface Replica extends ReplicaRecord {
  readonly directory: string;
}

/** One start of a pod's first container. */
interface Run {
  readonly imageId: string | undefined;
  readonly logPath?: string;
}

export interface Replicas {
  /** Returns the existing replica that the pod would continue. */
  find(pod: Pod): ReplicaRecord | undefined;
  /**
   * Gives the pod its replica, if it asks for one. Returns the directory for the writable layer, if the runtime keeps one.
   * @throws OperatingError `REPLICA_IN_USE` while another pod runs the replica, `CONTAINER_CONFIG` if its image is lost
   */
  acquire(pod: Pod, run: Run, signal: AbortSignal): Promise<string | undefined>;
  /** Returns the paths of a replica's log, or undefined if the node lacks the replica or `pod` may not read it. */
  findLog(pod: Pod, id: string): { readonly path: string; readonly earlierPath?: string } | undefined;
  /** Saves the last run's log of the given pods. Call it before their logs are removed. */
  saveLogs(isChosen: (podUid: string) => boolean): void;
  imageIds(): readonly string[];
  /** Call it only after the kubelet has listed the node's pods. */
  removeUnwanted(): Promise<void>;
}

/** Lets the program that runs the kubelet add its own steps before and after those of the replicas. */
export type ReplicasWrapper = (
  replicas: Replicas,
  node: Pick<ReplicasOptions, 'listPods' | 'listServices'>,
) => Replicas;

export interface ReplicasOptions {
  readonly wrapReplicas?: ReplicasWrapper | undefined;
  readonly directory: string;
  readonly runtime: { readonly keepsLayers?: boolean; readonly images: Pick<ImageService, 'keepImage'> | undefined };
  readonly clock: Clock;
  listPods(): readonly Pod[];
  /** Returns the Services of all namespaces, or undefined until their cache has synced. */
  listServices(): readonly Service[] | undefined;
  /** Whether the pod's namespace enforces `baseline` or `restricted`. */
  isTenantPod(pod: Pod, signal: AbortSignal): Promise<boolean>;
  readonly recordEvent: RecordPodEvent;
}

/** A stopped replica is measured again after this long, because a force-deleted pod may still have been writing. */
const measurementMaxAgeMs = 60_000;

const logOf = ({ directory }: Replica): string => join(directory, 'log/runs.log');

export function openReplicas(options: ReplicasOptions): Replicas {
  const { runtime, clock, recordEvent } = options;
  const records = openRecords(options.directory);

  function find(pod: Pod): Replica | undefined {
    const { replica: wanted } = dockerOptionsOf(pod);
    const found = wanted && records.get(pod, wanted.id);
    return wanted?.isVisitor || found?.imageName === pod.spec.containers[0]?.image ? found : undefined;
  }

  function saveLog(replica: Replica): void {
    const { runLog, limitBytes, pod } = replica;
    if (runLog === undefined) return;
    try {
      records.write({ ...replica, runLog: undefined });
      appendRunLog({ from: runLog, to: logOf(replica), limitBytes, nowMs: clock.wallMs() });
    } catch (error) {
      // A full disk must not prevent the removal of the pod, which frees space.
      const message = `Failed to keep the log of the container's last run: ${errorMessageOf(error)}`;
      recordEvent({ metadata: pod }, { type: 'Warning', reason: 'ReplicaLogLost', message });
    }
  }

  async function acquire(pod: Pod, run: Run, signal: AbortSignal): Promise<string | undefined> {
    const { replica: wanted } = dockerOptionsOf(pod);
    const identity = podIdentityOf(pod);
    const own = records.list().find((one) => one.pod.uid === identity.uid && !one.isReleased);
    if (own && own.id !== wanted?.id) records.write({ ...own, isReleased: true });
    if (!wanted) return undefined;
    // As with admission, a Pod Security label that is added to the namespace later does not affect the pod.
    const isTenant = own?.isTenant ?? (await options.isTenantPod(pod, signal));
    const [present, continued] = [records.get(pod, wanted.id), find(pod)];
    if (present && present.pod.uid !== identity.uid && createUseTest(options)(present))
      throw new OperatingError('REPLICA_IN_USE', `waiting for the replica's pod ${present.pod.name} to terminate`);
    if (continued && runtime.keepsLayers && !wanted.isVisitor) checkImage(continued, run);
    if (present && !continued) records.remove(present);
    if (continued && continued.runLog !== run.logPath) saveLog(continued);
    const visited = wanted.isVisitor ? continued : undefined;
    const { imageName, imageId } = visited ?? { ...run, imageName: pod.spec.containers[0]?.image };
    const directory = continued?.directory ?? join(options.directory, randomUUID());
    const use = { pod: identity, usedAtMs: clock.wallMs(), isTenant, limitBytes: storageLimitBytes(pod) };
    const runLog = wanted.isVisitor ? undefined : run.logPath;
    const replica = { id: wanted.id, service: wanted.service, imageName, imageId, runLog, directory, ...use };
    records.write(replica);
    if (imageId === undefined) return undefined;
    try {
      if (!visited) await runtime.images?.keepImage?.({ image: { image: imageId }, directory });
    } catch (error) {
      if (!continued) records.remove(replica);
      throw error;
    }
    return runtime.keepsLayers ? join(directory, 'files') : undefined;
  }

  const replicas: Replicas = {
    find,
    acquire,
    findLog(pod, id) {
      const { replica: own, readsReplicaLogs } = dockerOptionsOf(pod);
      const replica = readsReplicaLogs || own?.id === id ? records.get(pod, id) : undefined;
      if (!replica) return undefined;
      return replica.runLog ? { path: replica.runLog, earlierPath: logOf(replica) } : { path: logOf(replica) };
    },
    saveLogs(isChosen) {
      for (const replica of records.list()) if (isChosen(replica.pod.uid)) saveLog(replica);
    },
    imageIds: () => records.list().flatMap(({ imageId }) => imageId ?? []),
    removeUnwanted: createCollector(records, options),
  };
  return options.wrapReplicas?.(replicas, options) ?? replicas;
}

/** A writable layer fits only the image below it, and discarding the layer is the user's decision. */
function checkImage({ imageId, imageName }: Replica, run: Run): void {
  if (imageId === undefined || imageId === run.imageId) return;
  throw new OperatingError(
    'CONTAINER_CONFIG',
    `the replica's image ${imageId} is gone, and ${imageName} is another image now: load the old image, ` +
      "or run `compose up --force-recreate`, which discards the replica's files outside its volumes",
  );
}

/** Reads the records once, and writes every change through to the disk. A directory without a record is garbage. */
function openRecords(root: string) {
  const byKey = new Map<string, Replica>();
  const keyOf = ({ pod, id }: Pick<Replica, 'pod' | 'id'>): string => `${pod.namespace}/${id}`;
  const fileIn = (directory: string): string => join(directory, 'replica.json');
  const listDirectories = (): string[] => (existsSync(root) ? readdirSync(root).map((name) => join(root, name)) : []);
  for (const directory of listDirectories()) {
    const record = readJson(fileIn(directory), isReplicaRecord);
    if (record) byKey.set(keyOf(record), { ...record, directory });
  }
  return {
    get: (pod: Pod, id: string) => byKey.get(keyOf({ pod: podIdentityOf(pod), id })),
    list: () => [...byKey.values()],
    write(replica: Replica): void {
      const { directory, ...record } = replica;
      // Mode 0700 keeps other host users from reaching setuid programs that a container's root creates.
      mkdirSync(join(directory, 'files'), { recursive: true, mode: 0o700 });
      writeFileAtomically(fileIn(directory), JSON.stringify(record), { mode: 0o666, flush: true });
      byKey.set(keyOf(replica), replica);
    },
    remove(replica: Replica): void {
      rmSync(fileIn(replica.directory), { force: true });
      byKey.delete(keyOf(replica));
    },
    async removeGarbage(): Promise<void> {
      for (const directory of listDirectories()) if (!existsSync(fileIn(directory))) await removeTree(directory);
    },
  };
}

function createUseTest({ listPods }: ReplicasOptions): (replica: Replica) => boolean {
  const active = new Set(listPods().flatMap((pod) => (isFinished(pod) ? [] : podIdentityOf(pod).uid)));
  return ({ pod, isReleased }) => active.has(pod.uid) && !isReleased;
}

function createCollector(records: ReturnType<typeof openRecords>, options: ReplicasOptions): () => Promise<void> {
  const { clock, listServices, recordEvent } = options;
  /** Each use of a replica replaces its record, and thereby discards the measurement. */
  const measurements = new WeakMap<Replica, { readonly usage: DirectoryUsage; readonly atMs: number }>();
  const listIdle = (): readonly Replica[] => {
    const isInUse = createUseTest(options);
    return records
      .list()
      .filter((one) => !isInUse(one))
      .sort((a, b) => b.usedAtMs - a.usedAtMs);
  };
  return async () => {
    for (const replica of listIdle().filter(({ isTenant, limitBytes }) => isTenant || limitBytes > 0)) {
      const atMs = clock.monotonicMs();
      if (atMs - (measurements.get(replica)?.atMs ?? -Infinity) < measurementMaxAgeMs) continue;
      measurements.set(replica, { usage: await measureDirectoryUsage(replica.directory), atMs });
    }
    const services = listServices();
    if (!services) return;
    for (const replica of listIdle()) if (!isListed(replica, services)) records.remove(replica);
    const measured = listIdle().flatMap((replica) => {
      const usage = measurements.get(replica)?.usage;
      return usage ? [{ ...replica, namespace: replica.pod.namespace, usage }] : [];
    });
    for (const [replica, why] of findExcessReplicas(measured)) {
      records.remove(replica);
      const message = `Removed the container's log, and the files that it wrote outside its volumes: ${why}. Use a volume for them`;
      recordEvent({ metadata: replica.pod }, { type: 'Warning', reason: 'ReplicaRemoved', message });
    }
    await records.removeGarbage();
  };
}

/** Options that this kubelet can't read, such as those of a newer version, remove nothing. */
function isListed({ id, service, pod }: Replica, services: readonly Service[]): boolean {
  const owner = services.find(({ metadata }) => metadata.namespace === pod.namespace && metadata.name === service);
  if (!owner) return false;
  const options = dockerServiceOptionsOf(owner);
  return !options || options.replicas?.includes(id) === true;
}

/**
 * Returns the `ephemeral-storage` limit, in bytes, that applies to the writable layer of the pod's first container, or
 * 0 if there is none.
 */
function storageLimitBytes({ spec }: Pod): number {
  const storage = 'ephemeral-storage';
  return quantityUnits(
    spec.containers[0]?.resources?.limits?.[storage] ?? podResources(spec, 'limits')[storage] ?? '0',
  );
}

function isReplicaRecord(value: unknown): value is ReplicaRecord {
  return isRecord(value) && typeof value['id'] === 'string' && isRecord(value['pod']);
}
