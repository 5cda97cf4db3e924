/** Starts the caches of a reconciler, and decides which objects are reconciled after each change in them. */
import { type KubeObject, controllerOf, parseApiVersion } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { ObjectName, ResourceType } from '../client/client.ts';
import { keyOf, nameKey } from '../client/keys.ts';
import { type ReadonlyIndexer, mergeIndexers } from '../informer/indexer.ts';
import type { ChangeHandlers, Informer } from '../informer/informer.ts';
import type { Selectors } from '../transport/transport.ts';
import { describeFailure } from '../work-queue/workers.ts';
import type { CacheSource } from './cache-guard.ts';
import { hasFinalizer } from './finalizer.ts';
import type { ScopedCache } from './own-writes.ts';
import type { ControllerTerm } from './term.ts';

/** A kind to watch. The API server applies the selectors, so other objects are neither cached nor reconciled. */
export interface SelectedKind<T extends KubeObject = KubeObject> extends Selectors {
  readonly kind: ResourceType<T>;
  /**
   * Returns true if an update should trigger a reconcile. Creations, deletions and updates of a terminating object
   * always do. Default: every update does.
   */
  filter?(old: NoInfer<T>, object: NoInfer<T>): boolean;
  /** The indexes for `cache(kind).byIndex(name, value)`. Each function returns the values that find an object. */
  readonly indexes?: Readonly<Record<string, { index(object: NoInfer<T>): readonly string[] }['index']>> | undefined;
}

/** A kind that the reconciled objects depend on but do not own, such as the Secrets that they refer to. */
export interface WatchedKind<Watched extends KubeObject, T extends KubeObject> extends SelectedKind<Watched> {
  /** Returns the objects to reconcile after `changed` was added, updated or deleted. `cache` holds the controller's own kind. */
  affected(changed: Watched, cache: ReadonlyIndexer<T>): readonly ObjectName[];
}

/** The kind to reconcile, and the other kinds whose changes trigger a reconcile. */
export interface TriggerOptions<T extends KubeObject, Watched extends readonly KubeObject[]> extends SelectedKind<T> {
  /**
   * The kinds that `reconcile` creates. When an object of such a kind changes, the owner named in its
   * `controllerReference` is reconciled.
   */
  readonly owns?: readonly (ResourceType | SelectedKind)[];
  /** Other kinds to watch, each with a function that maps a changed object to the objects to reconcile. */
  readonly watches?: { readonly [I in keyof Watched]: WatchedKind<Watched[I], T> };
  /** Watches only this namespace. Default: all namespaces. */
  readonly namespace?: string | undefined;
  /** Watches only these namespaces, each with its own watch, so that a Role in each is enough. */
  readonly namespaces?: readonly string[] | undefined;
  /** The finalizer that keeps an object until `finalize` has succeeded, such as `example.com/bucket`. */
  readonly finalizer?: string | undefined;
}

/** A `filter` that ignores changes to the status and the metadata. It passes all updates of a kind without generations. */
export function generationChanged(old: KubeObject, { metadata }: KubeObject): boolean {
  return metadata.generation === undefined || metadata.generation !== old.metadata.generation;
}

type AnyTriggers = TriggerOptions<KubeObject, readonly KubeObject[]>;
type Namespaces = Pick<AnyTriggers, 'namespace' | 'namespaces'>;

/** Returns the namespaces to watch, or undefined for all. */
export function watchedNamespaces({ namespace, namespaces }: Namespaces): readonly string[] | undefined {
  return namespace ? [namespace] : namespaces && [...new Set(namespaces)];
}

export function ownedKinds({ owns = [] }: Pick<AnyTriggers, 'owns'>): readonly SelectedKind[] {
  return owns.map((owned) => ('plural' in owned ? { kind: owned } : owned));
}

/** Returns the controller's own kind, and the entries of `owns` and `watches`. */
export function selectedKinds<T extends KubeObject>(
  options: TriggerOptions<T, readonly KubeObject[]>,
): readonly SelectedKind[] {
  return [options, ...ownedKinds(options), ...(options.watches ?? [])];
}

/** Returns the collections that a controller caches. */
export function cacheSources<T extends KubeObject>(options: TriggerOptions<T, readonly KubeObject[]>): CacheSource[] {
  return selectedKinds(options).flatMap(({ kind, fieldSelector }) =>
    namespacesOfCaches(kind, options).map((namespace) => ({ kind, namespace, fieldSelector })),
  );
}

function namespacesOfCaches(kind: ResourceType, options: Namespaces): readonly (string | undefined)[] {
  return (kind.namespaced ? watchedNamespaces(options) : undefined) ?? [undefined];
}

interface TriggerSink {
  readonly enqueue: (key: string) => void;
  readonly onFailure: () => void;
}

export function startTriggers<T extends KubeObject>(
  term: ControllerTerm,
  options: TriggerOptions<T, readonly KubeObject[]>,
  { enqueue, onFailure }: TriggerSink,
): { readonly objects: ReadonlyIndexer<T>; readonly caches: readonly ScopedCache[] } {
  const { kind, watches = [], finalizer } = options;
  const caches = new Map<string, ScopedCache>();

  /** Calls a function of the user. One object that makes it throw must not stop the work on all others. */
  const attempt = <R>(object: KubeObject, call: () => R): R | undefined => {
    try {
      return call();
    } catch (error) {
      term.logger.error('"filter", "affected" or an index failed', {
        kind: object.kind,
        key: keyOf(object),
        ...describeFailure(error),
      });
      onFailure();
      return undefined;
    }
  };
  const openCache = (source: SelectedKind, namespace: string | undefined): ScopedCache => {
    const scope = { namespace, labelSelector: source.labelSelector, fieldSelector: source.fieldSelector };
    const id = resourceId(source.kind) + JSON.stringify(scope);
    const cache = caches.get(id) ?? { ...scope, informer: term.informer<KubeObject>(source.kind, scope) };
    caches.set(id, cache);
    // Every cache of a kind gets all its indexes, because `findCache` may choose any of them.
    for (const other of selectedKinds(options).filter((one) => resourceId(one.kind) === resourceId(source.kind))) {
      for (const [name, index] of Object.entries(other.indexes ?? {}))
        cache.informer.addIndexers({ [name]: (object) => attempt(object, () => [index(object) ?? []].flat()) ?? [] });
    }
    return cache;
  };
  const follow = <Changed extends KubeObject>(
    source: SelectedKind<Changed>,
    keysFor: (object: Changed) => readonly string[],
  ): readonly Informer<Changed>[] => {
    const trigger = (...changed: readonly Changed[]): void => {
      for (const key of new Set(changed.flatMap((object) => attempt(object, () => keysFor(object)) ?? [])))
        enqueue(key);
    };
    const handlers: ChangeHandlers<Changed> = {
      added: trigger,
      updated(old, object) {
        const isFiltered = attempt(object, () => source.filter && !source.filter(old, object)) ?? false;
        // The old object counts too, because the owner may have changed.
        if (!isFiltered || object.metadata.deletionTimestamp !== undefined) trigger(old, object);
      },
      deleted: (object) => trigger(object),
    };
    const informers = namespacesOfCaches(source.kind, options).map((namespace) =>
      typedInformer<Changed>(openCache(source, namespace)),
    );
    for (const informer of informers) informer.onChange(handlers);
    return informers;
  };

  const own = follow<T>(options, (object) => [keyOf(object)]);
  const objects = mergeIndexers(own);
  for (const owned of ownedKinds(options)) follow(owned, (object) => ownerKeys(object, kind));
  for (const watch of watches) follow(watch, (object) => watch.affected(object, objects).map(nameKey));
  if (finalizer !== undefined) {
    const handlers: ChangeHandlers<T> = {
      updated(_, object) {
        if (!hasFinalizer(object, finalizer)) enqueue(keyOf(object));
      },
      deleted(object) {
        if (!hasFinalizer(object, finalizer) || object.metadata.deletionTimestamp !== undefined) return;
        term.logger.warn('an object is no longer selected, and was not finalized', { key: keyOf(object), finalizer });
      },
    };
    for (const informer of own) informer.onChange(handlers);
  }
  return { objects, caches: [...caches.values()] };
}

/** Returns the cache of a kind. Of several, it returns the one without selectors, or else the first. */
export function findCache<T extends KubeObject>(
  caches: readonly ScopedCache[],
  kind: ResourceType<T>,
): ReadonlyIndexer<T> {
  const ofKind = caches.filter(({ informer }) => resourceId(informer.type) === resourceId(kind));
  const cache = ofKind.find((one) => !one.labelSelector && !one.fieldSelector) ?? ofKind[0];
  const parts = ofKind.filter(
    (one) => one.labelSelector === cache?.labelSelector && one.fieldSelector === cache?.fieldSelector,
  );
  if (cache) return mergeIndexers(parts.map(typedInformer<T>));
  throw new OperatingError('KIND_NOT_WATCHED', `${kind.plural} are not cached: add them to "owns" or "watches"`);
}

/** The cast is safe because the same group, version and plural always denote the same object type. */
function typedInformer<T extends KubeObject>({ informer }: ScopedCache): Informer<T> {
  return informer as unknown as Informer<T>;
}

/** Returns the key of the object's controlling owner, if that owner is of the given kind. */
function ownerKeys(object: KubeObject, kind: ResourceType): readonly string[] {
  const owner = controllerOf(object);
  if (owner?.kind !== kind.kind || parseApiVersion(owner.apiVersion).group !== kind.group) return [];
  return [nameKey({ namespace: kind.namespaced ? object.metadata.namespace : undefined, name: owner.name })];
}

function resourceId({ group, version, plural }: ResourceType): string {
  return `${group}/${version}/${plural}`;
}
