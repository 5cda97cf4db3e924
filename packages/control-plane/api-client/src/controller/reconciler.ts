/**
 * Implements the most common type of controller, which reconciles each object of one kind whenever that object, or an
 * object that it owns, changes.
 */
import { type KubeObject, controllerOf, parseApiVersion } from '@flotilla/api';
import { type Logger, OperatingError } from '@flotilla/base';
import type { ApiClient, ObjectName, ResourceType } from '../client/client.ts';
import { keyOf, nameKey } from '../client/keys.ts';
import type { EventRecorder } from '../event-recorder.ts';
import type { ReadonlyIndexer } from '../informer/indexer.ts';
import type { Informer } from '../informer/informer.ts';
import type { Requeue } from '../work-queue/workers.ts';
import type { ControllerSetup } from './term.ts';

/** The context that is passed to `reconcile` as its second argument. */
export interface ReconcileContext {
  /** The API client for the current leadership term. Its writes fail once another replica has become the leader. */
  readonly client: ApiClient;
  /** Records the Events that `kubectl describe` shows. */
  readonly recorder: EventRecorder;
  /** A logger that adds the key of the reconciled object to each log line. */
  readonly logger: Logger;
  /** A signal that is aborted when this replica loses the leadership or shuts down. */
  readonly signal: AbortSignal;
  /**
   * Returns the informer cache of the reconciled kind, or of a kind listed in `owns` or `watches`. The cache's keys are
   * `NAMESPACE/NAME`, or `NAME` for a cluster-scoped kind.
   * @throws OperatingError `KIND_NOT_WATCHED` for any other kind
   */
  readonly cache: <T extends KubeObject>(kind: ResourceType<T>) => ReadonlyIndexer<T>;
}

/** A kind that the reconciled objects depend on but do not own, such as the Secrets that they refer to. */
export interface WatchedKind<Watched extends KubeObject, T extends KubeObject> {
  readonly kind: ResourceType<Watched>;
  /** Returns the objects to reconcile after `changed` was added, updated or deleted. `cache` holds the controller's own kind. */
  affected(changed: Watched, cache: ReadonlyIndexer<T>): readonly ObjectName[];
}

export interface ReconcilerOptions<T extends KubeObject, Watched extends readonly KubeObject[] = []> {
  /** The kind to reconcile. */
  readonly kind: ResourceType<T>;
  /**
   * The kinds that `reconcile` creates. When an object of such a kind changes, the owner named in its
   * `controllerReference` is reconciled.
   */
  readonly owns?: readonly ResourceType[];
  /** Other kinds to watch, each with a function that maps a changed object to the objects to reconcile. */
  readonly watches?: { readonly [I in keyof Watched]: WatchedKind<Watched[I], T> };
  /** Watches only this namespace. Default: all namespaces. */
  readonly namespace?: string | undefined;
  /**
   * The maximum number of objects that are reconciled concurrently. Two reconciles of the same object never overlap.
   * Default: 4.
   */
  readonly workers?: number | undefined;
  /**
   * Drives the cluster toward the state that `object` specifies. The function must be idempotent, and must not mutate
   * `object`, which is shared with the cache. If it throws, it is retried with exponential backoff. It is not called
   * for an object that no longer exists.
   */
  reconcile(object: T, context: ReconcileContext): Promise<Requeue | undefined | void>;
}

/** Returns the key of the object's controlling owner, if that owner is of the given kind. */
export function ownerKey(object: KubeObject, kind: ResourceType): string | undefined {
  const owner = controllerOf(object);
  if (owner?.kind !== kind.kind || parseApiVersion(owner.apiVersion).group !== kind.group) return undefined;
  return nameKey({ namespace: kind.namespaced ? object.metadata.namespace : undefined, name: owner.name });
}

export function reconcilerSetup<T extends KubeObject>(
  options: ReconcilerOptions<T, readonly KubeObject[]> & { readonly name: string },
): ControllerSetup {
  const { name, kind, owns = [], watches = [], namespace, workers = 4 } = options;
  return (term) => {
    const informers = new Map<string, Informer<KubeObject>>();
    for (const type of [kind, ...owns, ...watches.map((watch) => watch.kind)]) {
      if (!informers.has(resourceId(type))) informers.set(resourceId(type), term.informer(type, { namespace }));
    }
    const cache = <Cached extends KubeObject>(type: ResourceType<Cached>): Informer<Cached> => {
      const informer = informers.get(resourceId(type));
      // The cast is safe because the same group, version and plural always denote the same object type.
      if (informer) return informer as unknown as Informer<Cached>;
      throw new OperatingError('KIND_NOT_WATCHED', `${type.plural} are not cached: add them to "owns" or "watches"`);
    };

    const objects = cache(kind);
    const { client, recorder } = term;
    const queue = term.queue({
      name,
      workers,
      async reconcile(key, signal) {
        const object = objects.get(key);
        const logger = term.logger.child({ key });
        return object && (await options.reconcile(object, { client, recorder, logger, signal, cache }));
      },
    });

    const follow = (type: ResourceType, keysFor: (object: KubeObject) => readonly (string | undefined)[]): void => {
      const enqueue = (...changed: readonly KubeObject[]): void => {
        for (const key of new Set(changed.flatMap(keysFor))) if (key !== undefined) queue.add(key);
      };
      // On an update, `enqueue` receives both the old and the new object, because the object's owner may have changed.
      cache(type).onChange({ added: enqueue, updated: enqueue, deleted: (object) => enqueue(object) });
    };
    follow(kind, (object) => [keyOf(object)]);
    for (const owned of owns) follow(owned, (object) => [ownerKey(object, kind)]);
    for (const watch of watches) follow(watch.kind, (object) => watch.affected(object, objects).map(nameKey));
  };
}

function resourceId({ group, version, plural }: ResourceType): string {
  return `${group}/${version}/${plural}`;
}
