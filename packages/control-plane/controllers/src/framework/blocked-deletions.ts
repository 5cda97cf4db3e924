/**
 * Reports why the deletion of an object is blocked: in an Event and, for the kinds in `withConditions`, in the
 * `DeletionBlocked` condition. Most deletions finish quickly, so nothing is reported in the first 10 s. After that, a
 * changed cause is reported at most once a minute for each object.
 */
import {
  ApiError,
  type KubeObject,
  daemonSets,
  deployments,
  jobs,
  persistentVolumeClaims,
  replicaSets,
  replicationControllers,
  statefulSets,
  timestamp,
} from '@flotilla/api';
import { type Requeue, type ResourceType, isConflict, isLeaderFenced, isNotFound, keyOf } from '@flotilla/api-client';
import { createBoundedMap } from '@flotilla/base';
import type { ControllerContext } from './controller.ts';

const timeoutMs = 10_000;
const pauseMs = 60_000;
const maxRemembered = 4096;
const maxNamed = 3;
const type = 'DeletionBlocked';

/**
 * The kinds that get the `DeletionBlocked` condition. Their controllers preserve conditions of other types when they
 * write the status. Custom resources are excluded, because their controllers might not.
 */
const withConditions = [
  persistentVolumeClaims,
  deployments,
  replicaSets,
  replicationControllers,
  statefulSets,
  daemonSets,
  jobs,
];

interface Condition {
  readonly type: string;
  readonly message?: string;
  readonly lastTransitionTime?: string;
}

type Conditioned = KubeObject & { readonly status?: { readonly conditions?: readonly Condition[] } };

export interface BlockedDeletions {
  /**
   * Reports that the deletion of `dying` is blocked, with `message` as the cause.
   * @returns the delay after which to call again, if it is too early to report
   */
  tell(dying: KubeObject, message: string, signal: AbortSignal): Promise<Requeue | undefined>;
  /**
   * Removes the `DeletionBlocked` condition if other finalizers will keep the object alive. Call this method before
   * removing your own finalizer.
   * @returns the latest version of the object
   */
  end<T extends KubeObject>(dying: T, signal: AbortSignal): Promise<T>;
}

export function blockedDeletions(context: ControllerContext): BlockedDeletions {
  const { clock, recorder } = context;
  const told = createBoundedMap<string, { readonly message: string; readonly atMs: number }>(maxRemembered);
  return {
    async tell(dying, message, signal) {
      const { uid = '', deletionTimestamp = '' } = dying.metadata;
      const last = told.get(uid);
      if (last?.message !== message) {
        const nowMs = clock.wallMs();
        const dueMs = last ? last.atMs + pauseMs : Date.parse(deletionTimestamp) + timeoutMs;
        if (nowMs < dueMs) return { requeueAfterMs: dueMs - nowMs };
        told.set(uid, { message, atMs: nowMs });
        recorder.record(dying, { type: 'Warning', reason: type, message });
      }
      await writeCondition(context, { dying, message }, signal);
      return undefined;
    },
    async end(dying, signal) {
      const livesOn = (dying.metadata.finalizers?.length ?? 0) > 1;
      return livesOn ? await writeCondition(context, { dying, message: undefined }, signal) : dying;
    },
  };
}

/**
 * Sets the `DeletionBlocked` condition, or removes it if `message` is undefined. If the API server rejects the write,
 * the error is only logged, because the condition must never delay the deletion itself.
 */
async function writeCondition<T extends KubeObject>(
  { client, clock, logger }: ControllerContext,
  { dying, message }: { readonly dying: T; readonly message: string | undefined },
  signal: AbortSignal,
): Promise<T> {
  const kind = withConditions.find((one) => one.kind === dying.kind && one.apiVersion === dying.apiVersion);
  if (!kind) return dying;
  const { status }: Conditioned = dying;
  const old = status?.conditions?.find((condition) => condition.type === type);
  if (old?.message === message) return dying;
  const lastTransitionTime = old?.lastTransitionTime ?? timestamp(clock.wallMs());
  const own =
    message === undefined ? [] : [{ type, status: 'True', reason: 'WaitingForOthers', message, lastTransitionTime }];
  const conditions = [...(status?.conditions ?? []).filter((condition) => condition !== old), ...own];
  // The cast is safe because `kind` was looked up by the object's own kind and apiVersion.
  const resource = client.resource(kind as unknown as ResourceType<T>);
  try {
    return await resource.updateStatus({ ...dying, status: { ...status, conditions } }, { signal });
  } catch (error) {
    if (isNotFound(error)) return dying;
    if (isConflict(error) || isLeaderFenced(error) || !(error instanceof ApiError)) throw error;
    logger.warn('failed to set the condition of a blocked deletion', { key: keyOf(dying), err: error });
    return dying;
  }
}

/** Formats the first few objects of a list for a message, e.g. `Pod a, Pod b, Pod c and 7 more`. */
export function formatObjectSample(objects: readonly Pick<KubeObject, 'kind' | 'metadata'>[]): string {
  const names = objects.map(({ kind, metadata }) => `${kind} ${metadata.name}`).sort();
  const more = names.length > maxNamed ? ` and ${names.length - maxNamed} more` : '';
  return names.slice(0, maxNamed).join(', ') + more;
}
