/**
 * The registry translates API verbs on resources into store transactions. The REST and gRPC servers call it with
 * authorized requests, and all of their writes go through it.
 */
import {
  type DeleteOptions,
  type GroupVersionResource,
  type Kind,
  type KubeObject,
  type LiveKinds,
  type Status,
  type Target,
  checkPreconditions,
  deletedStatus,
  decideDeletion,
  isReason,
  methodNotAllowed,
  notFound,
  groupResourceOf,
  rejectUnsafeDelete,
  servedPart,
  unsafeDeleteOption,
} from '@flotilla/api';
import type { AdmissionAttributes, ShownType } from '../admission/plugin.ts';
import { clusterReaders } from '../admission/cluster-reader.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import type { KindCache } from '../cache/kind-cache.ts';
import type { KindCaches } from '../cache/kind-caches.ts';
import { type Version, answeredVersion, parseVersion, storedVersion } from '../cache/version.ts';
import type { WatchOutput } from '../cache/watcher.ts';
import { type Holder, definitionLife, namespaceLife } from './life-guard.ts';
import { cachedResource } from '../cache/cached-resource.ts';
import type { Revocations } from '../cache/revocations.ts';
import type { Freshness } from '../cache/freshness.ts';
import { type ListResult, listObjects } from './list.ts';
import { type ListOptions, type WatchOptions, parseResourceVersion } from './read-options.ts';
import { type RequestContext, type Write, type WriteContext } from './request.ts';
import { objectKey } from '../store/keys.ts';
import { servedObject } from '../cache/served-versions.ts';
import type { StandingWatches } from './standing-watches.ts';
import { readCached } from '../cache/stored-object.ts';
import { type Transacted, transactWrite } from './transact.ts';
import { deleteUnreadable } from './unsafe-deletion.ts';
import { watchObjects } from './watch.ts';
import {
  type AdmittedRequest,
  type WriteSources,
  type Written,
  admissionAttributes,
  withReservations,
  writeObject,
} from './write-object.ts';

export interface RegistryOptions extends Omit<WriteSources, 'lives' | 'cacheOf' | 'clusterReaders'> {
  readonly kinds: LiveKinds;
  readonly freshness: Freshness;
  readonly revocations: Revocations;
  readonly standing: StandingWatches;
  readonly caches: KindCaches;
  readonly authorizer: Authorizer;
}

const plainDeletion: AdmittedRequest = { operation: 'DELETE', subresource: '' };

export interface Order extends Pick<AdmissionAttributes, 'operation' | 'subresource' | 'object'> {
  /** The resource that the request addresses. */
  readonly target: Target;
  readonly bodyType: ShownType;
  /** The stored object that the request refers to, if an admission plugin needs it. */
  readonly current?: KubeObject;
}

/**
 * Reads and writes API objects. Objects are returned in the API version of the target's kind, except that lists and
 * watches of built-in kinds return them in the storage version.
 */
export interface Registry {
  readonly kinds: LiveKinds;
  /** Returns the number of objects of a kind in its watch cache. */
  count(kind: Kind): number;
  /**
   * Returns an object, or the view of it that a subresource provides.
   * @param subresource the subresource name, or empty for the object itself.
   */
  get(target: Target, subresource: string, resourceVersion: string, context: RequestContext): Promise<KubeObject>;
  /** Like `get`, but returns the object as it is stored, and does not parse it. */
  version(target: Target, resourceVersion: string, context: RequestContext): Promise<Version>;
  list(target: Target, options: ListOptions, context: RequestContext): Promise<ListResult>;
  watch(target: Target, options: WatchOptions, context: RequestContext): Promise<AsyncIterable<readonly WatchOutput[]>>;
  write(write: Write, context: WriteContext): Promise<Written>;
  /**
   * Runs admission for a request whose body is processed but not stored (an "order"), such as a TokenRequest.
   * @param complete completes and validates the object between the mutating and the validating plugins.
   * @throws ApiError if a plugin or `complete` rejects the request.
   */
  admit<T extends KubeObject>(order: Order, context: WriteContext, complete: (object: KubeObject) => T): Promise<T>;
  /**
   * Deletes an object. Returns the object if it is still terminating. If it was removed, the kind's strategy determines
   * whether the object or a Status is returned.
   */
  delete(
    target: Target,
    options: DeleteOptions,
    context: WriteContext,
    request?: AdmittedRequest,
  ): Promise<KubeObject | Status>;
  /** Deletes the selected objects, and returns them as they were last stored. */
  deleteCollection(
    target: Target,
    selector: ListOptions,
    options: DeleteOptions,
    context: WriteContext,
  ): Promise<readonly Version[]>;
}

const definitionsPlace = { group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' };

export function createRegistry(options: RegistryOptions): Registry {
  const { kinds, client, clock, randomness, freshness, admission } = options;
  const cacheOf = ({ kind }: Pick<Target, 'kind'>): KindCache => options.caches.of(kind.resource);
  const readers = clusterReaders(cacheOf, options);
  const sources: WriteSources = {
    ...options,
    lives: (target) => requiredLives(options, target),
    cacheOf,
    clusterReaders: readers,
  };

  const { remove, removeIfThere } = objectRemover(options, readers);

  const registry: Registry = {
    kinds,
    count: ({ resource }) => options.caches.of(resource).size,

    async get(target, subresource, resourceVersion, context) {
      const part = servedPart(target.kind, subresource);
      if (!part) throw methodNotAllowed(groupResourceOf(target), 'get');
      const version = await registry.version(target, resourceVersion, context);
      return part.view(await servedObject(target.kind, parseVersion(version)));
    },

    async version(target, resourceVersion, { signal }) {
      const revision = parseResourceVersion(resourceVersion);
      const key = objectKey(target);
      const cache = cacheOf(target);
      if (revision === 0) await cache.ready();
      else if (revision !== undefined) await freshness.notOlderThan(cache, revision, signal);
      // A consistent read can use the cache once the cache has caught up. That is cheaper, because concurrent requests
      // share one read of the store's revision.
      const isCached = revision !== undefined || (cache.isReady && (await freshness.newest(cache, signal)));
      const version = isCached ? cache.get(key) : undefined;
      if (version) return version;
      // If the cache could not decode the value, read it from the store so that the client gets the decoding error
      // instead of NotFound.
      const [kv] = isCached && !cache.isUnreadable(key) ? [] : (await client.kv.range({ key }, { signal })).kvs;
      if (!kv) throw notFound(groupResourceOf(target), target.name);
      return storedVersion(cachedResource(target.kind.resource), key, kv.value, kv.modRevision);
    },

    async list(target, listOptions, context) {
      const sources = { client, cache: cacheOf(target), freshness };
      return listObjects(sources, target, listOptions, context);
    },

    async watch(target, watchOptions, context) {
      const random = (): number => randomness.next();
      const sources = { cache: cacheOf(target), freshness, standing: options.standing, clock, random };
      return watchObjects(sources, target, watchOptions, context);
    },

    write: (write, context) => writeObject(sources, write, context),

    admit({ target, object, current, bodyType, ...request }, context, complete) {
      const attributes: AdmissionAttributes = {
        ...admissionAttributes(request, { target, object, current }, context),
        subject: { type: 'order', bodyType },
        name: target.name,
      };
      return readers.decide(context.signal, async (cluster) => {
        const completed = complete(await admission.mutate(attributes, cluster));
        await admission.validate({ ...attributes, object: completed }, cluster);
        return completed;
      });
    },

    async delete(target, deleteOptions, context, request) {
      if (deleteOptions[unsafeDeleteOption] === true)
        return deleteUnreadable(options, target, deleteOptions, deletionContext(context, deleteOptions));
      const { type, object } = await remove(target, deleteOptions, context, request);
      if (type !== 'delete' || target.kind.resource.strategy.deleteAnswer === 'object')
        return target.kind.fromStored(object);
      return deletedStatus(groupResourceOf(target), target.name, object.metadata.uid ?? '');
    },

    async deleteCollection(target, selector, deleteOptions, context) {
      rejectUnsafeDelete(deleteOptions, 'DELETECOLLECTION');
      const { versions } = await registry.list(target, selector, context);
      const ended: Version[] = [];
      for (const version of versions) {
        const { name, namespace = '' } = parseVersion(version).metadata;
        const one = await removeIfThere({ ...target, name, namespace }, deleteOptions, context);
        if (one) ended.push(answeredVersion(cachedResource(target.kind.resource), one));
      }
      return ended;
    },
  };
  return registry;
}

function deletionContext(context: WriteContext, options: DeleteOptions): WriteContext {
  return { ...context, dryRun: context.dryRun || (options.dryRun ?? []).includes('All'), options };
}

/**
 * Creates the functions that delete one object. They handle preconditions, graceful deletion, admission and the
 * transaction.
 */
function objectRemover(
  { client, caches, clock, admission, behaviorOf }: RegistryOptions,
  readers: ReturnType<typeof clusterReaders>,
) {
  const remove = async (
    target: Target,
    deleteOptions: DeleteOptions,
    context: WriteContext,
    request: AdmittedRequest = plainDeletion,
  ): Promise<Transacted> => {
    const write = deletionContext(context, deleteOptions);
    const { resource } = target.kind;
    for (const warning of resource.strategy.deleteWarnings?.(deleteOptions) ?? []) context.warn(warning);
    const cache = caches.of(resource);
    const removed = await transactWrite(target, write, {
      client,
      cache,
      known: readCached(cache, objectKey(target)),
      async compute(stored) {
        if (!stored) throw notFound(groupResourceOf(target), target.name);
        checkPreconditions(deleteOptions.preconditions ?? {}, stored, target);
        const ended = decideDeletion(resource, stored, deleteOptions, clock.wallMs());
        const attributes = admissionAttributes(request, { target, object: ended.object, current: stored }, write);
        return readers.decide(context.signal, async (cluster) => {
          // Mutating admission runs because it can reject a deletion. Its result is ignored, because it cannot change a
          // deletion.
          await admission.mutate(attributes, cluster);
          await admission.validate(attributes, cluster);
          const behavior = behaviorOf(resource);
          if (ended.type !== 'delete') return { ...ended, lease: await behavior.lease() };
          const change = { ...ended, operations: behavior.release(stored) };
          return withReservations(change, await admission.reserve(attributes, undefined, cluster));
        });
      },
    });
    readers.wrote({ target, change: 'delete', subresource: '', revision: removed.revision });
    return removed;
  };

  /** Deletes an object and returns it. Returns undefined if another writer deleted it first. */
  async function removeIfThere(
    target: Target,
    deleteOptions: DeleteOptions,
    context: WriteContext,
  ): Promise<KubeObject | undefined> {
    try {
      return (await remove(target, deleteOptions, context)).object;
    } catch (error) {
      if (isReason(error, 'NotFound')) return undefined;
      throw error;
    }
  }

  return { remove, removeIfThere };
}

/**
 * Returns the guards for the objects that must exist and not be terminating when the target is created: its namespace
 * and, for a custom resource, its CustomResourceDefinition.
 */
function requiredLives(
  { kinds, client, caches }: RegistryOptions,
  target: Parameters<WriteSources['lives']>[0],
): ReturnType<WriteSources['lives']> {
  const { kind, namespace } = target;
  const holders = (place: GroupVersionResource): Omit<Holder, 'key' | 'check'> | undefined => {
    const row = kinds.current.byResource(place);
    return row && { client, resource: row.resource, cache: caches.of(row.resource) };
  };
  const namespaces = kind.namespaced && holders({ group: '', version: 'v1', resource: 'namespaces' });
  const definitions = kind.conversion && holders(definitionsPlace);
  return [
    ...(namespaces ? [namespaceLife(namespaces, namespace)] : []),
    ...(definitions ? [definitionLife(definitions, target)] : []),
  ];
}
