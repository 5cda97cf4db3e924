/**
 * Writes pod statuses to the API server. Only the latest status of each pod is written, as a patch that is retried
 * until it succeeds. The patch includes the pod's UID, so that it never changes a newer pod with the same name.
 */
import { deepEqual, pausedCondition, pods, type Pod, type PodStatus } from '@flotilla/api';
import {
  createWorkQueue,
  isNotFound,
  parseResourceVersion,
  runWorkers,
  type ApiClient,
  type Patch,
  type WorkQueue,
} from '@flotilla/api-client';
import type { Logger, TaskGroup } from '@flotilla/base';
import { isStatic } from '../pod/pod-source.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { revives } from './container-statuses.ts';

export interface StatusManager {
  start(group: TaskGroup): void;
  /**
   * Queues a pod's status to be written to the API server. The same status is written again if another writer has
   * changed it.
   */
  set(pod: Pod, status: PodStatus): void;
  /**
   * Returns the pod with the status from the API server's last response, if that is newer than the informer's copy.
   * Otherwise returns the pod unchanged.
   */
  newest(pod: Pod): Pod;
  /** Resolves when the pod's latest status has been written, the pod has been deleted, or the signal is aborted. */
  delivered(pod: Pod, signal: AbortSignal): Promise<void>;
  forget(uid: string): void;
}

/**
 * The status manager's state for one pod. `response` is the API server's response to the manager's latest patch, and is
 * never replaced by an older response.
 */
interface Entry {
  readonly pod: Pod;
  readonly wanted: PodStatus;
  readonly response: Pod | undefined;
  /** The response that was the latest when `wanted` was computed. */
  readonly basis: Pod | undefined;
  readonly delivered: boolean;
}

const writers = 4;
const retry = { initialMs: 100, maxMs: 10_000 };

export function createStatusManager(options: { readonly client: ApiClient; readonly logger: Logger }): StatusManager {
  const { client, logger } = options;
  const entries = new Map<string, Entry>();
  const waiters = new Map<string, Set<() => void>>();
  const queue: WorkQueue = createWorkQueue({ backoff: retry });

  const settle = (uid: string): void => {
    for (const wake of waiters.get(uid) ?? []) wake();
    waiters.delete(uid);
  };
  const newest = (pod: Pod): Pod => {
    const response = entries.get(podIdentityOf(pod).uid)?.response;
    if (
      !response ||
      parseResourceVersion(response.metadata.resourceVersion) <= parseResourceVersion(pod.metadata.resourceVersion)
    )
      return pod;
    return { ...pod, status: response.status };
  };
  const send = async ({ pod, wanted, response, basis }: Entry, signal: AbortSignal): Promise<Pod | undefined> => {
    // A status that was computed during the previous write may contradict that write. The write's watch event wakes the
    // pod's worker, which then computes a new status.
    if (response !== basis && revives(newest(pod), wanted)) return undefined;
    const { namespace, name, uid } = podIdentityOf(pod);
    const apiUid = isStatic(pod) ? undefined : uid;
    const patch = statusPatch({ uid: apiUid, before: newest(pod).status ?? {}, wanted });
    if (!patch) return undefined;
    return client.resource(pods).patch({ namespace, name }, patch, { subresource: 'status', signal });
  };
  const write = async (uid: string, signal: AbortSignal): Promise<void> => {
    const entry = entries.get(uid);
    if (!entry) return settle(uid);
    try {
      const response = await send(entry, signal);
      const current = entries.get(uid);
      if (!current) return settle(uid);
      const delivered = current.wanted === entry.wanted;
      entries.set(uid, { ...current, response: response ?? current.response, delivered });
      if (delivered) settle(uid);
    } catch (error) {
      if (!isNotFound(error)) throw error;
      entries.delete(uid);
      settle(uid);
    }
  };

  return {
    start(group) {
      group.run('pod status', (signal) => runWorkers(queue, { workers: writers, reconcile: write, signal, logger }));
      group.signal.addEventListener('abort', () => queue.close(), { once: true });
    },
    set(pod, wanted) {
      const { uid } = podIdentityOf(pod);
      const before = entries.get(uid);
      // Keep the first `startTime` that was computed for the pod. Otherwise a second value could be computed before the
      // first is written, and the status could alternate between the two forever.
      const startTime = before?.wanted.startTime ?? wanted.startTime;
      const response = before?.response;
      entries.set(uid, { pod, wanted: { ...wanted, startTime }, response, basis: response, delivered: false });
      queue.add(uid);
    },
    newest,
    async delivered(pod, signal) {
      const { uid } = podIdentityOf(pod);
      const entry = entries.get(uid);
      if (!entry || entry.delivered || signal.aborted) return;
      await new Promise<void>((resolve) => {
        const waiting = waiters.get(uid) ?? new Set();
        waiters.set(uid, waiting.add(resolve));
        signal.addEventListener('abort', () => resolve(), { once: true });
      });
    },
    forget(uid) {
      entries.delete(uid);
      settle(uid);
    },
  };
}

type Conditions = NonNullable<PodStatus['conditions']>;

interface StatusChange {
  /**
   * The UID that the patch requires the pod to have. Undefined for a static pod, because its mirror pod has a different
   * UID.
   */
  readonly uid: string | undefined;
  readonly before: PodStatus;
  readonly wanted: PodStatus;
}

/**
 * Returns a patch with the status fields that have changed, or undefined if none has. Conditions are merged by type, so
 * conditions that other components own are preserved.
 */
function statusPatch({ uid, before: old, wanted }: StatusChange): Patch | undefined {
  const changed: Record<string, unknown> = {};
  for (const [field, value] of Object.entries(wanted)) {
    const before: unknown = old[field as keyof PodStatus];
    if (value === undefined ? before !== undefined : !sameField(field, before, value)) {
      changed[field] = value === undefined ? null : patched(field, value, before);
    }
  }
  if (Object.keys(changed).length === 0) return undefined;
  return {
    type: 'application/strategic-merge-patch+json',
    body: { ...(uid !== undefined && { metadata: { uid } }), status: changed },
  };
}

/**
 * Returns the patch value for one status field. Lists of IP addresses are replaced instead of merged, because a pod
 * with a new sandbox has a new address that must replace the old one.
 */
function patched(field: string, value: unknown, before: unknown): unknown {
  if (field === 'conditions') {
    const stale = staleConditions(before, value).map((type) => ({ type, $patch: 'delete' }));
    return [...withRemovals(value), ...stale];
  }
  return field === 'podIPs' || field === 'hostIPs' ? [{ $patch: 'replace' }, ...(value as readonly unknown[])] : value;
}

/** The pod conditions that are removed, instead of being set to False, when they no longer apply. */
const transient: readonly string[] = ['PodResizePending', 'PodResizeInProgress', pausedCondition];

function staleConditions(before: unknown, value: unknown): readonly string[] {
  const typesOf = (list: unknown): string[] => ((list ?? []) as Conditions).map(({ type }) => type);
  const current = typesOf(value);
  return typesOf(before).filter((type) => transient.includes(type) && !current.includes(type));
}

/**
 * Sets the missing `reason` and `message` of each condition to `null`. A merge patch keeps omitted fields, so only
 * `null` removes their old values.
 */
function withRemovals(conditions: unknown): readonly unknown[] {
  return (conditions as Conditions).map((one) => ({
    ...one,
    reason: one.reason ?? null,
    message: one.message ?? null,
  }));
}

function sameField(field: string, before: unknown, value: unknown): boolean {
  if (field !== 'conditions') return deepEqual(before, value);
  if (staleConditions(before, value).length > 0) return false;
  const known = new Map(((before ?? []) as Conditions).map((one) => [one.type, one]));
  return (value as Conditions).every((one) => {
    const old = known.get(one.type);
    return (['status', 'reason', 'message', 'observedGeneration'] as const).every((key) => old?.[key] === one[key]);
  });
}
