/**
 * Implements the most common type of controller, which reconciles each object of one kind whenever that object, or an
 * object that it owns, changes.
 *
 * An object's next reconcile starts only when the last one has returned, and the caches have seen its writes. Neither
 * wait occupies a worker beyond the reconcile's deadline.
 */
import type { KubeObject } from '@flotilla/api';
import type { Logger } from '@flotilla/base';
import type { ApiClient, ResourceType } from '../client/client.ts';
import type { EventRecorder } from '../event-recorder.ts';
import type { ReadonlyIndexer } from '../informer/indexer.ts';
import type { AdmissionContext, Denial } from '../webhooks/admission.ts';
import type { VersionConversion } from '../webhooks/conversion.ts';
import type { WebhookOptions } from '../webhooks/server.ts';
import { type Reconcile, type Requeue, isRequeue } from '../work-queue/workers.ts';
import { type Deadline, runWithDeadline } from './deadline.ts';
import { addFinalizer, hasFinalizer, removeFinalizer } from './finalizer.ts';
import type { ReconcileHealth } from './health.ts';
import { untilCached } from './own-writes.ts';
import { type WriteLog, createReconcileClient } from './reconcile-client.ts';
import type { ControllerSetup } from './term.ts';
import { type TriggerOptions, findCache, startTriggers } from './triggers.ts';

/** The context that is passed to `reconcile` as its second argument. */
export interface ReconcileContext {
  /** The API client for this reconcile. Its writes fail after the deadline, and once the leadership is lost. */
  readonly client: ApiClient;
  /** Records the Events that `kubectl describe` shows. */
  readonly recorder: EventRecorder;
  /** A logger that adds the key of the reconciled object to each log line. */
  readonly logger: Logger;
  /** A signal that is aborted at the deadline, and when this replica loses the leadership or shuts down. */
  readonly signal: AbortSignal;
  /**
   * Returns the informer cache of the reconciled kind, or of a kind listed in `owns` or `watches`. The cache's keys are
   * `NAMESPACE/NAME`, or `NAME` for a cluster-scoped kind.
   * @throws OperatingError `KIND_NOT_WATCHED` for any other kind
   */
  readonly cache: <T extends KubeObject>(kind: ResourceType<T>) => ReadonlyIndexer<T>;
}

/** A permission in the watched namespaces, or in the whole cluster if the kind is cluster-scoped. */
export interface Permission {
  readonly kind: ResourceType;
  /** For example, `status` or `scale`. */
  readonly subresource?: string | undefined;
  readonly verbs: readonly string[];
}

export interface ReconcilerOptions<
  T extends KubeObject,
  Watched extends readonly KubeObject[] = [],
> extends TriggerOptions<T, Watched> {
  /**
   * The maximum number of objects that are reconciled concurrently. Two reconciles of the same object never overlap.
   * A reconcile that is past its deadline does not count. Default: 4.
   */
  readonly workers?: number | undefined;
  /**
   * Drives the cluster toward the state that `object` specifies. The function must be idempotent, and must not mutate
   * `object`, which is shared with the cache. If it throws, it is retried with exponential backoff. It is not called
   * for an object that no longer exists.
   */
  reconcile(object: T, context: ReconcileContext): Promise<Requeue | undefined | void>;
  /**
   * Cleans up for an object that is being deleted, and is called instead of `reconcile`. It must be idempotent. The
   * `finalizer` is added before an object's first reconcile, and removed when this function returns without a `Requeue`.
   */
  finalize?(object: T, context: ReconcileContext): Promise<Requeue | undefined | void>;
  /** An admission webhook for each creation and update. It returns its reasons for denying the write, or nothing. */
  validate?(object: T, context: AdmissionContext<T>): Denial | Promise<Denial>;
  /** An admission webhook that runs before `validate`. It returns the changed object, or nothing. */
  mutate?(
    object: T,
    context: AdmissionContext<T>,
  ): NoInfer<T> | undefined | void | Promise<NoInfer<T> | undefined | void>;
  /** A conversion webhook, with a `conversion` for each other version of the kind. */
  readonly convert?: readonly VersionConversion[] | undefined;
  readonly webhooks?: WebhookOptions | undefined;
  /** The rights that the operator's manifests grant beyond `kind`, `owns` and `watches`. */
  readonly permissions?: readonly Permission[] | undefined;
}

interface Replica {
  readonly name: string;
  readonly timeoutMs: number;
  readonly shutdown: AbortSignal;
  readonly health: ReconcileHealth | undefined;
}

/** Without a delay, a reconcile that does no I/O and requeues itself would starve the event loop. */
const requeueMinMs = 10;

export function reconcilerSetup<T extends KubeObject>(
  options: ReconcilerOptions<T, readonly KubeObject[]>,
  { name, timeoutMs, shutdown, health }: Replica,
): ControllerSetup {
  const { workers = 4 } = options;
  /** The reconciles that are past their deadline, by key. They can outlive their term. */
  const overdue = new Map<string, Promise<unknown>>();

  return (term) => {
    const writeLogs = new Map<string, WriteLog>();
    const createContext = (key: string, { signal, writeSignal }: Deadline): ReconcileContext => {
      const writes: WriteLog = [];
      writeLogs.set(key, writes);
      const record: EventRecorder['record'] = (...event) => {
        if (!writeSignal().aborted) term.recorder.record(...event);
      };
      return {
        client: createReconcileClient(term.client, { fieldManager: name, writes, writeSignal }),
        recorder: { ...term.recorder, record },
        logger: term.logger.child({ key }),
        signal,
        cache: (kind) => findCache(caches, kind),
      };
    };
    const reconcile: Reconcile = async (key, termEnded) => {
      // A reconcile of an earlier term is still running. `holdKey` delays the requeued key until it returns.
      if (overdue.has(key)) return { requeueAfterMs: 0 };
      const object = objects.get(key);
      if (!object) return undefined;
      const onOverdue = (returned: Promise<unknown>): void =>
        void overdue.set(
          key,
          returned.then(() => overdue.delete(key)),
        );
      const work = (deadline: Deadline) => {
        const run = () => reconcileOrFinalize(options, object, createContext(key, deadline));
        return health ? health.track(key, run) : run();
      };
      const result = await runWithDeadline(work, { timeoutMs, clock: term.clock, termEnded, shutdown, onOverdue });
      return isRequeue(result) ? { requeueAfterMs: Math.max(requeueMinMs, result.requeueAfterMs) } : result;
    };
    const holdKey = async (key: string): Promise<void> => {
      const writes = writeLogs.get(key) ?? [];
      writeLogs.delete(key);
      await overdue.get(key);
      if (writes.length > 0) await untilCached(writes, caches, { ...term, logger: term.logger.child({ key }) });
    };

    const queue = term.queue({ name, workers, reconcile, holdKey });
    const sink = { enqueue: (key: string) => queue.add(key), onFailure: () => health?.countFailure() };
    const { objects, caches } = startTriggers(term, options, sink);
  };
}

async function reconcileOrFinalize<T extends KubeObject>(
  options: ReconcilerOptions<T, readonly KubeObject[]>,
  object: T,
  context: ReconcileContext,
): ReturnType<Reconcile> {
  const { kind, finalizer } = options;
  if (finalizer === undefined) return await options.reconcile(object, context);
  const resource = context.client.resource(kind);
  if (object.metadata.deletionTimestamp === undefined) {
    const guarded = await addFinalizer(resource, object, finalizer);
    return guarded && (await options.reconcile(guarded, context));
  }
  if (!hasFinalizer(object, finalizer)) return undefined;
  const result = await options.finalize?.(object, context);
  if (!isRequeue(result)) await removeFinalizer(resource, object, finalizer);
  return result;
}
