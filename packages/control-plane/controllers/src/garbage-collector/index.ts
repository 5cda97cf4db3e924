/**
 * The garbage collector, which follows owner references. It deletes an object when all of its owners have been deleted.
 * An owner that is deleted in the foreground waits for its blocking dependents. If an owner is deleted with the
 * `Orphan` policy, the references to it are first removed from its dependents.
 */
import { type KubeObject, deepEqual, namespaces } from '@flotilla/api';
import type { Requeue } from '@flotilla/api-client';
import { type BlockedDeletions, blockedDeletions, formatObjectSample } from '../framework/blocked-deletions.ts';
import { qualifiedResourceName } from '../caches/caches.ts';
import type { CachedResource } from '../caches/every-resource.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { type Collector, createCollector, foregroundFinalizer, orphanFinalizer } from './deletion.ts';
import { type Graph, type Placed, createGraph, graphKey } from './graph.ts';

/**
 * Prefix of a queue key that refers to a whole resource instead of one object. Such a key is queued when the resource's
 * cache is new or has missed events.
 */
const ownersPrefix = 'owners among ';

export const garbageCollector: ControllerDefinition = {
  name: 'garbage-collector-controller',
  serviceAccount: 'generic-garbage-collector',
  workers: 10,
  reads: [],
  readsEverything: true,
  register(context) {
    const graph = createGraph(context.everyResource, context.client);
    const collector = createCollector(context.client);
    const blocked = blockedDeletions(context);
    enqueueRelated(context, graph);
    return async (key, signal) => {
      if (key.startsWith(ownersPrefix)) return enqueueOwnedBy(context, key.slice(ownersPrefix.length));
      const placed = graph.find(key);
      if (!placed) return undefined;
      const means = { graph, collector, blocked, signal };
      if (!isDying(placed.object)) return await collectIfOwnerless(placed, means);
      if (hasFinalizer(placed.object, orphanFinalizer)) {
        // Wait for the caches to catch up. Otherwise a dependent that is not cached yet would keep its owner reference,
        // and would be garbage-collected instead of orphaned.
        await untilCachesAreNew(context, signal);
        return await orphan(placed, means);
      }
      return isWaiting(placed.object) ? await deleteDependents(placed, means) : undefined;
    };
  },
};

interface Means {
  readonly graph: Graph;
  readonly collector: Collector;
  readonly blocked: BlockedDeletions;
  readonly signal: AbortSignal;
}

function isDying({ metadata }: KubeObject): boolean {
  return metadata.deletionTimestamp !== undefined;
}

function hasFinalizer({ metadata }: KubeObject, finalizer: string): boolean {
  return metadata.finalizers?.includes(finalizer) === true;
}

/** Whether the object is being deleted in the foreground, and so waits for its dependents. */
function isWaiting(object: KubeObject): boolean {
  return isDying(object) && hasFinalizer(object, foregroundFinalizer);
}

async function collectIfOwnerless(placed: Placed, { graph, collector, signal }: Means): Promise<void> {
  const owners = await graph.ownersOf(placed, signal);
  const absent = owners.filter(({ owner }) => owner.state === 'absent');
  const waiting = owners.filter(
    ({ owner, reference }) =>
      owner.state === 'exists' && isWaiting(owner.object) && reference.blockOwnerDeletion === true,
  );
  const solid = owners.length - absent.length - waiting.length;
  const lost = new Set([...absent, ...waiting].map(({ reference }) => reference.uid));
  if (lost.size === 0) return;
  if (solid > 0) return await collector.removeOwners(placed, lost, signal);
  const foreground = waiting.length > 0 && graph.dependentsOf(placed.object).length > 0;
  await collector.delete(placed, foreground ? 'Foreground' : propagationOf(placed.object), signal);
}

/** Returns the propagation policy that the object's existing finalizers ask for. */
function propagationOf(object: KubeObject): 'Background' | 'Foreground' | 'Orphan' {
  if (hasFinalizer(object, orphanFinalizer)) return 'Orphan';
  return hasFinalizer(object, foregroundFinalizer) ? 'Foreground' : 'Background';
}

/** Waits until the caches contain every write that was made before the call. */
async function untilCachesAreNew(
  { manager, caches, everyResource }: ControllerContext,
  signal: AbortSignal,
): Promise<void> {
  // The current revision is taken from a list of namespaces, because an object's own resourceVersion may come from the
  // store of an aggregated API server. The list also asks for a bookmark on each of the caller's watches, so that idle
  // watches reach that revision without being reopened. It uses the controller manager's own client, because that
  // client opened the caches' watches.
  const hints = { wantsBookmarks: true };
  const { resourceVersion } = await manager.resource(namespaces).list({ limit: 1, hints, signal });
  const revision = Number(resourceVersion);
  await Promise.all([caches.waitForRevision(revision, signal), everyResource.waitForRevision(revision, signal)]);
}

async function orphan(placed: Placed, { graph, collector, signal }: Means): Promise<void> {
  const uids = new Set([placed.object.metadata.uid ?? '']);
  for (const dependent of graph.dependentsOf(placed.object)) await collector.removeOwners(dependent, uids, signal);
  await collector.removeFinalizer(placed, orphanFinalizer, signal);
}

async function deleteDependents(placed: Placed, means: Means): Promise<Requeue | void> {
  const { graph, collector, blocked, signal } = means;
  const { uid } = placed.object.metadata;
  // An object does not wait for a dependent that is itself waiting for the object. Otherwise a cycle of owner
  // references would block the deletion forever.
  const above = waitingFor(placed.object, graph);
  const blocking = graph
    .dependentsOf(placed.object)
    .filter(({ object }) => !above.has(object.metadata.uid ?? ''))
    .filter(({ object }) =>
      object.metadata.ownerReferences?.some((one) => one.uid === uid && one.blockOwnerDeletion === true),
    );
  if (blocking.length === 0) {
    const object = await blocked.end(placed.object, signal);
    return await collector.removeFinalizer({ ...placed, object }, foregroundFinalizer, signal);
  }
  for (const dependent of blocking) {
    if (!isDying(dependent.object)) await collectIfOwnerless(dependent, means);
  }
  const message = `Waiting for dependents to be deleted: ${formatObjectSample(blocking.map(({ object }) => object))}`;
  return await blocked.tell(placed.object, message, signal);
}

/** Returns the uids of all direct and indirect owners whose foreground deletion is waiting for the object. */
function waitingFor(object: KubeObject, graph: Graph): ReadonlySet<string> {
  const uids = new Set<string>();
  const open = [object];
  for (let next = open.pop(); next; next = open.pop()) {
    for (const reference of next.metadata.ownerReferences ?? []) {
      const { uid, blockOwnerDeletion } = reference;
      const owner =
        blockOwnerDeletion === true && !uids.has(uid) ? graph.cachedOwner(next, reference)?.object : undefined;
      if (!owner || !isWaiting(owner)) continue;
      uids.add(uid);
      open.push(owner);
    }
  }
  return uids;
}

/**
 * Registers handlers on every cache that queue a changed object if it may need garbage collection. When an object is
 * deleted, they also queue its dependents and the owners that were waiting for it.
 */
function enqueueRelated({ everyResource, queue, atEnd }: ControllerContext, graph: Graph): void {
  const enqueue = (placed: Placed): void => queue.add(graphKey(placed));
  // An object need not be queued now if all its owners are cached and none of them is being deleted in the foreground.
  // Deleting a cached owner later queues its dependents.
  const concerns = (object: KubeObject): boolean =>
    isDying(object) ||
    (object.metadata.ownerReferences ?? []).some((reference) => {
      const owner = graph.cachedOwner(object, reference);
      return !owner || isWaiting(owner.object);
    });
  const enqueueOwners = (object: KubeObject): void => {
    for (const reference of object.metadata.ownerReferences ?? []) {
      const owner = graph.cachedOwner(object, reference);
      if (owner && isWaiting(owner.object)) enqueue(owner);
    }
  };
  let hasBegun = false;
  const follow = ({ type, cache }: CachedResource): (() => void) => {
    const lookAtDependents = (): void => queue.add(ownersPrefix + qualifiedResourceName(type));
    if (hasBegun) lookAtDependents();
    const enqueueIfConcerned = (object: KubeObject): void => {
      if (concerns(object)) enqueue({ type, object });
      if (isWaiting(object)) for (const dependent of graph.dependentsOf(object)) enqueue(dependent);
    };
    return cache.onChange({
      added: enqueueIfConcerned,
      updated(old, object) {
        enqueueIfConcerned(object);
        if (!deepEqual(old.metadata.ownerReferences, object.metadata.ownerReferences)) enqueueOwners(old);
      },
      deleted(object) {
        for (const dependent of graph.dependentsOf(object)) enqueue(dependent);
        enqueueOwners(object);
      },
      relisted: lookAtDependents,
    });
  };
  atEnd(everyResource.onServed(follow));
  hasBegun = true;
}

/**
 * Queues every object that has an owner of the given resource. This is needed after that resource is listed, because no
 * event reports an owner that was created and deleted while the resource was not being watched.
 */
function enqueueOwnedBy({ everyResource: { all }, queue }: ControllerContext, word: string): Requeue | undefined {
  const owners = all.get(word);
  if (!owners) return undefined;
  if (!owners.cache.hasSynced) return { requeueAfterMs: 1000 };
  const isOwned = ({ metadata }: KubeObject): boolean =>
    metadata.ownerReferences?.some(({ kind }) => kind === owners.type.kind) === true;
  for (const { type, cache } of all.values()) {
    for (const object of cache.list().filter(isOwned)) queue.add(graphKey({ type, object }));
  }
  return undefined;
}
