/**
 * Generates the load during `flotilla chaos`. Three probes each repeat and time one operation: writing a ConfigMap,
 * scheduling a pod, and having a controller reconcile a ReplicaSet. A watch records the events of the writes. No
 * container is ever started.
 */
import { type KubeObject, configMaps, pods, replicaSets } from '@flotilla/api';
import { type ApiClient, parseResourceVersion, unlessNotFound } from '@flotilla/api-client';
import { type Clock, type NextRound, createTaskGroup, errorMessageOf, poll, repeat, sleep } from '@flotilla/base';
import type { AdminClients } from '@flotilla/cluster';
import { chaosNamespace as namespace } from './namespace.ts';
import { type Operation, Probe } from './probe.ts';
import type { Write, WriteHistory } from './verify.ts';

const probeNames = ['writes', 'scheduling', 'controllers'] as const;
export type ProbeName = (typeof probeNames)[number];

/** For each probe, the longest time in milliseconds that one operation took, including its retries. */
export type Pauses = Readonly<Record<ProbeName, number>>;

export interface Workload {
  /**
   * Returns a message, with the last error, for each probe that has not yet completed an operation started after the
   * monotonic time `atMs`.
   */
  stalledSince(atMs: number): readonly string[];
  /** Returns each probe's longest operation time since the previous call, and resets these times. */
  takePauses(): Pauses;
  unverifiedWrites(): number;
  /**
   * Returns the history from the previous batch up to the last acknowledged write, once the watch has caught up. The
   * workload forgets these writes and deletes their objects, so that a long run fills neither memory nor the cluster.
   */
  takeBatch(signal: AbortSignal): Promise<WriteHistory>;
  /** Stops the probes, and returns the last batch. */
  finish(signal: AbortSignal): Promise<WriteHistory>;
  close(): Promise<void>;
}

/** An object that was verified, or that a failed attempt may have left behind. */
interface Garbage {
  readonly kind: 'configMaps' | 'pods' | 'replicaSets';
  readonly name: string;
}

/** The time between two operations of a probe. */
const intervalsMs: Pauses = { writes: 50, scheduling: 200, controllers: 200 };
const noPauses: Pauses = { writes: 0, scheduling: 0, controllers: 0 };
const pollMs = 25;
/**
 * How long to wait at the end of a batch for the remaining watch events. Events that have not arrived by then are
 * reported as missing.
 */
const watchCatchUpMs = 30_000;
const writePrefix = 'write-';

export function startWorkload(
  { api, etcd }: AdminClients,
  clock: Clock,
  onLatency: (probe: ProbeName, tookMs: number) => void,
): Workload {
  const [probing, watching] = [createTaskGroup(), createTaskGroup()];
  const acknowledged: Write[] = [];
  const events: Write[] = [];
  let verifiedRevision = 0;
  const garbage: Garbage[] = [];
  const probes = { writes: new Probe(), scheduling: new Probe(), controllers: new Probe() };
  const longestMs = { ...noPauses };
  const abandon = (kind: Garbage['kind'], name: string) => (error: unknown) => {
    garbage.push({ kind, name });
    throw error;
  };
  const operations: Readonly<Record<ProbeName, Operation>> = {
    // The write gets no abort signal, because a canceled write could be stored without being acknowledged.
    async writes(number) {
      const object = {
        apiVersion: 'v1',
        kind: 'ConfigMap',
        metadata: { namespace, name: writePrefix + number },
      } as const;
      acknowledged.push(toWrite(await api.resource(configMaps).create(object)));
    },
    scheduling: (number, signal) =>
      schedulePod(api, `pod-${number}`, { clock, signal }).catch(abandon('pods', `pod-${number}`)),
    controllers: (number, signal) =>
      reconcileReplicaSet(api, `set-${number}`, { clock, signal }).catch(abandon('replicaSets', `set-${number}`)),
  };
  watching.run('watch', async (signal) => {
    // The probes start after this list, and the watch starts at the list's resourceVersion, so the watch must deliver
    // every write of the probes.
    const { resourceVersion } = await api.resource(configMaps).list({ namespace, signal });
    for (const name of probeNames) {
      const record = (tookMs: number): void => {
        onLatency(name, tookMs);
        longestMs[name] = Math.max(longestMs[name], Math.round(tookMs));
      };
      const options = { clock, periodMs: intervalsMs[name], failurePauseMs: pollMs, onLatency: record };
      probing.run(name, (stopped) => probes[name].run(operations[name], { ...options, signal: stopped }));
    }
    await watchWrites(api, { resourceVersion, onEvent: (event) => events.push(event), clock, signal });
  });
  watching.stopped.catch((error: unknown) => (probes.writes.lastError = errorMessageOf(error)));
  probing.run('garbage', (signal) => deleteGarbage(api, garbage, { clock, signal }));
  const takeHistory = async (maxRevision: number, signal: AbortSignal): Promise<WriteHistory> => {
    const count = acknowledged.length;
    const read = await readStoredWrites(etcd, signal);
    // A write that failed in flight may still be committed after the store was read.
    const endRevision = Math.min(maxRevision, read.revision);
    const stored = read.stored.filter(({ revision }) => revision > verifiedRevision && revision <= endRevision);
    const lastRevision = stored.reduce((last, write) => Math.max(last, write.revision), 0);
    const deadlineMs = clock.monotonicMs() + watchCatchUpMs;
    const hasCaughtUp = (): boolean => stored.length === 0 || events.some((event) => event.revision >= lastRevision);
    const polling = { clock, interval: pollMs, wakeSignals: [signal] };
    await poll(() => hasCaughtUp() || signal.aborted || clock.monotonicMs() > deadlineMs, polling);
    // The batch ends at a position and not at a revision, so that it includes an event that has overtaken its own.
    const delivered = events.splice(0, events.findLastIndex(({ revision }) => revision <= endRevision) + 1);
    verifiedRevision = endRevision;
    for (const { name } of stored) garbage.push({ kind: 'configMaps', name });
    return { acknowledged: acknowledged.splice(0, count), stored, events: delivered };
  };
  return {
    unverifiedWrites: () => acknowledged.length,
    takeBatch: (signal) => takeHistory(acknowledged.at(-1)?.revision ?? verifiedRevision, signal),
    stalledSince: (atMs) =>
      probeNames
        .filter((name) => probes[name].lastSuccess.beganMs < atMs)
        .map((name) => `${name} did not succeed (${probes[name].lastError ?? 'no error was returned'})`),
    takePauses() {
      const pauses = { ...longestMs };
      Object.assign(longestMs, noPauses);
      return pauses;
    },
    async finish(signal) {
      await probing.close();
      return await takeHistory(Infinity, signal);
    },
    async close() {
      await watching.close();
      await probing.close();
    },
  };
}

interface Waiting {
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Empties the list faster than the probes fill it, but without a burst that would show in their latencies. */
async function deleteGarbage(api: ApiClient, garbage: Garbage[], { clock, signal }: Waiting): Promise<void> {
  const clients = {
    configMaps: api.resource(configMaps),
    pods: api.resource(pods),
    replicaSets: api.resource(replicaSets),
  };
  const deleteNext = async (): Promise<NextRound> => {
    const [next] = garbage;
    if (!next) return { delayMs: 1000 };
    const deletion = clients[next.kind].delete({ namespace, name: next.name }, {}, { signal });
    const [{ status }] = await Promise.allSettled([unlessNotFound<unknown>(deletion)]);
    if (status === 'rejected') return { delayMs: pollMs };
    garbage.shift();
    return undefined;
  };
  await repeat(deleteNext, { clock, signal, periodMs: intervalsMs.writes / 5 });
}

function toWrite({ metadata }: KubeObject): Write {
  return { name: metadata.name ?? '', revision: parseResourceVersion(metadata.resourceVersion) };
}

/**
 * Watches the test's ConfigMaps and calls `onEvent` for each write. A broken watch is resumed from its last
 * resourceVersion. It never relists, because a relist would hide a missing event.
 */
async function watchWrites(
  api: ApiClient,
  options: Waiting & { readonly resourceVersion: string; readonly onEvent: (write: Write) => void },
): Promise<void> {
  const { onEvent, clock, signal } = options;
  let { resourceVersion } = options;
  const watch = async (): Promise<void> => {
    try {
      for await (const { type, object } of api.resource(configMaps).watch({ namespace, resourceVersion, signal })) {
        resourceVersion = object.metadata.resourceVersion ?? resourceVersion;
        if (type !== 'DELETED' && object.metadata.name?.startsWith(writePrefix) === true) onEvent(toWrite(object));
      }
    } catch (error) {
      // Ignore the error and retry. If the watch can never be resumed, the verification reports the undelivered events
      // as missing.
      if (!(error instanceof Error)) throw error;
    }
  };
  await repeat(watch, { clock, signal, periodMs: pollMs });
}

/**
 * Reads the test's writes directly from the store, because an API server's cache could still have an object that the
 * store has lost.
 */
async function readStoredWrites(
  etcd: AdminClients['etcd'],
  signal: AbortSignal,
): Promise<{ readonly stored: readonly Write[]; readonly revision: number }> {
  const directory = `${configMaps.resource.storagePrefix}${namespace}/`;
  // The range covers all keys with the prefix `write-`, because `.` follows `-` in ASCII.
  const range = { key: directory + writePrefix, rangeEnd: directory + writePrefix.replace('-', '.') };
  const { kvs, header } = await etcd.kv.range({ ...range, keysOnly: true }, { signal });
  const stored = kvs.map(({ key, modRevision }) => ({
    name: Buffer.from(key).toString().slice(directory.length),
    revision: modRevision,
  }));
  return { stored, revision: header.revision };
}

/**
 * The spec of the pods that test scheduling. A kubelet never starts such a pod, because the ConfigMap of its volume
 * does not exist. The spec meets the restricted Pod Security Standard.
 */
export const podSpec = {
  containers: [
    {
      name: 'never-runs',
      image: 'flotilla.invalid/never-runs',
      imagePullPolicy: 'Never',
      volumeMounts: [{ name: 'missing', mountPath: '/missing' }],
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
    },
  ],
  volumes: [{ name: 'missing', configMap: { name: 'missing' } }],
  securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } },
  tolerations: [{ operator: 'Exists' }],
  automountServiceAccountToken: false,
  terminationGracePeriodSeconds: 0,
};

/** Waits until a field of an object that was just created is set. */
async function pollAfterPause(readField: () => Promise<unknown>, clock: Clock, signal: AbortSignal): Promise<void> {
  await sleep(clock, pollMs, signal);
  await poll(async () => Boolean(await readField()), { clock, signal, interval: pollMs });
}

async function schedulePod(api: ApiClient, name: string, { clock, signal }: Waiting): Promise<void> {
  const client = api.resource(pods);
  await client.create({ apiVersion: 'v1', kind: 'Pod', metadata: { namespace, name }, spec: podSpec }, { signal });
  await pollAfterPause(async () => (await client.get({ namespace, name }, { signal })).spec.nodeName, clock, signal);
  await client.delete({ namespace, name }, { gracePeriodSeconds: 0 }, { signal });
}

/**
 * Creates a ReplicaSet with zero replicas, waits until the ReplicaSet controller has written its status, and deletes
 * it.
 */
async function reconcileReplicaSet(api: ApiClient, name: string, { clock, signal }: Waiting): Promise<void> {
  const client = api.resource(replicaSets);
  const labels = { set: name };
  const spec = { replicas: 0, selector: { matchLabels: labels }, template: { metadata: { labels }, spec: podSpec } };
  await client.create({ apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata: { namespace, name }, spec }, { signal });
  const read = async () => (await client.get({ namespace, name }, { signal })).status?.observedGeneration;
  await pollAfterPause(read, clock, signal);
  await client.delete({ namespace, name }, {}, { signal });
}
