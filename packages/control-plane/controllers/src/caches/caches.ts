/**
 * The caches that all controllers share: one list and one watch for each resource. They run for the lifetime of the
 * process, even while it is not the leader. A standby controller manager can therefore take over without listing
 * anything.
 */
import {
  type ContainerStatus,
  type KubeObject,
  type Pod,
  clusterTrustBundles,
  controllerOf,
  deviceTaintRules,
  leases,
  podCertificateRequests,
  podGroups,
  pods,
  storageVersionMigrations,
} from '@flotilla/api';
import {
  type ApiClient,
  type ChangeHandlers,
  type Informer,
  type InformerOptions,
  type ResourceType,
  createInformerFactory,
  isNotFound,
  namespaceIndex,
  sharingParts,
  withoutManagedFields,
} from '@flotilla/api-client';
import { type TaskGroup, assert, createBoundedMap } from '@flotilla/base';

/**
 * The definition of a cache index, which finds objects by values derived from them. A controller defines the indexes
 * that it needs, and a cache builds each index on first use and then maintains it.
 */
export interface Index<T extends KubeObject> {
  /** The name that identifies the index within a cache, such as `node`. */
  readonly name: string;
  readonly valuesOf: (object: T) => readonly string[];
}

/**
 * The cached objects of one resource. All controllers share the objects, so they must not be modified. They have no
 * `managedFields`, and cached pods also lack the status fields that `leanPod` drops.
 */
export interface Cache<T extends KubeObject> {
  /** The store revision that the cache has reached. It is 0 if the API server does not serve the resource. */
  readonly revision: number;
  readonly hasSynced: boolean;
  readonly size: number;
  /**
   * Returns the cached object with the given key, or undefined if there is none.
   * @param key `namespace/name`, or `name` for cluster-scoped resources
   */
  get(key: string): T | undefined;
  list(): readonly T[];
  inNamespace(namespace: string | undefined): readonly T[];
  find(index: Index<T>, value: string): readonly T[];
  count(index: Index<T>, value: string): number;
  /** Returns every value of the index for which at least one object is cached. */
  valuesIn(index: Index<T>): readonly string[];
  onChange(handlers: ChangeHandlers<T>): () => void;
}

export interface Caches {
  of<T extends KubeObject>(type: ResourceType<T>): Cache<T>;
  /**
   * Returns the store revision at which the object, or a pod that it controls, last changed. Pod changes are remembered
   * only for a limited number of owners.
   */
  lastActivityOf(object: KubeObject): number;
  start(group: TaskGroup): void;
  /** Resolves once every cache has caught up to the given store revision. */
  waitForRevision(revision: number, signal: AbortSignal): Promise<void>;
}

export type CacheOptions = Omit<InformerOptions<KubeObject>, 'indexers' | 'transform'>;

/**
 * How long, in milliseconds, the events of a busy watch may be delayed so that they can be sent in one message.
 * Batching helps because the per-message overhead exceeds the cost of the events.
 */
const coalesceMs = 25;
/**
 * How long, in milliseconds, watch events for Leases may be delayed for batching. The delay is long because thousands
 * of nodes renew their Leases constantly, and only a gap of many seconds matters.
 */
const leasesCoalesceMs = 500;

/**
 * Maximum number of pod owners, such as ReplicaSets, for which the caches remember the revision at which one of their
 * pods last changed.
 */
const activeOwnersMax = 4096;
/**
 * Maximum length of an owner's uid that is remembered. An owner reference can contain any text as its uid, but no real
 * object has a longer uid.
 */
const uidMaxLength = 64;

/**
 * The resources that an older or a differently configured API server may not serve. Their caches then count as empty, so
 * that the other controllers still start.
 */
const optionalResources: ReadonlySet<string> = new Set(
  [clusterTrustBundles, deviceTaintRules, podCertificateRequests, podGroups, storageVersionMigrations].map(
    qualifiedResourceName,
  ),
);

export const readHints = { omitManagedFields: true, coalesceMs };

/** @param types the resources that controllers read. Asking for the cache of any other resource is a bug. */
export function createCaches(client: ApiClient, types: Iterable<ResourceType>, options: CacheOptions): Caches {
  /**
   * Maps the uid of each pod owner, such as a ReplicaSet, to the revision at which one of its pods was last updated or
   * deleted.
   */
  const podActivity = createBoundedMap<string, number>(activeOwnersMax);
  const notePodActivity = (pod: KubeObject): void => {
    const uid = controllerOf(pod)?.uid;
    if (uid !== undefined && uid.length <= uidMaxLength) podActivity.set(uid, Number(pod.metadata.resourceVersion));
  };
  const factory = createInformerFactory(client, { ...options, hints: readHints });
  const informerOf = (type: ResourceType): Informer<KubeObject> => {
    const share = sharingParts();
    switch (qualifiedResourceName(type)) {
      case qualifiedResourceName(leases): {
        const hints = { ...readHints, coalesceMs: leasesCoalesceMs };
        return factory.informer(type, { transform: withoutManagedFields, hints });
      }
      case qualifiedResourceName(pods): {
        const transform = (pod: KubeObject): KubeObject => share(leanPod(withoutManagedFields(pod as Pod)));
        const informer = factory.informer(type, { transform });
        informer.onChange({ updated: (_, pod) => notePodActivity(pod), deleted: notePodActivity });
        return informer;
      }
      default:
        return factory.informer(type, {
          transform: (object) => share(withoutManagedFields(object)),
          isCollectionGone: (error) => Promise.resolve(isOptional(type) && isNotFound(error)),
        });
    }
  };
  const informers = [...types].map((type) => ({ type, informer: informerOf(type) }));
  const caches = new Map(informers.map(({ type, informer }) => [qualifiedResourceName(type), cacheOver(informer)]));

  return {
    of<T extends KubeObject>(type: ResourceType<T>) {
      const cache = caches.get(qualifiedResourceName(type));
      assert(
        cache !== undefined,
        `a controller reads ${qualifiedResourceName(type)} but does not list it in its "reads" field`,
      );
      // The cast is safe because each resource name always maps to a cache of the same type `T`.
      return cache as unknown as Cache<T>;
    },
    lastActivityOf: ({ metadata: { uid = '', resourceVersion } }) =>
      Math.max(Number(resourceVersion), podActivity.get(uid) ?? 0),
    start: (group) => factory.start(group),
    async waitForRevision(revision, signal) {
      await factory.waitForSync(signal);
      const served = informers.filter(({ type, informer }) => informer.revision > 0 || !isOptional(type));
      await Promise.all(served.map(({ informer }) => informer.waitForRevision(revision, signal)));
    },
  };
}

const isOptional = (type: ResourceType): boolean => optionalResources.has(qualifiedResourceName(type));

/**
 * Returns the pod without the status fields that differ from pod to pod and that no controller reads. Because cached
 * pods lack these fields, a controller must patch a pod's status and never replace it with an update. Updating the pod
 * itself is safe, because that ignores the status.
 */
function leanPod(pod: Pod): Pod {
  if (pod.status?.containerStatuses === undefined) return pod;
  const { hostIP: _, hostIPs: _all, ...status } = pod.status;
  const lean = ({ containerID: _id, volumeMounts: _mounts, ...rest }: ContainerStatus): ContainerStatus => rest;
  return { ...pod, status: Object.assign(status, { containerStatuses: pod.status.containerStatuses.map(lean) }) };
}

/** Returns the unique name of a resource, such as `deployments.apps`. */
export function qualifiedResourceName({ group, plural }: Pick<ResourceType, 'group' | 'plural'>): string {
  return group === '' ? plural : `${plural}.${group}`;
}

export function cacheOver<T extends KubeObject>(informer: Informer<T>): Cache<T> {
  const known = new Set<string>();
  const nameOf = ({ name, valuesOf }: Index<T>): string => {
    if (!known.has(name)) informer.addIndexers({ [name]: valuesOf });
    known.add(name);
    return name;
  };
  return {
    get revision() {
      return informer.revision;
    },
    get hasSynced() {
      return informer.hasSynced();
    },
    get size() {
      return informer.size;
    },
    get: (key) => informer.get(key),
    list: () => informer.list(),
    inNamespace: (namespace = '') => informer.byIndex(namespaceIndex, namespace),
    find: (index, value) => informer.byIndex(nameOf(index), value),
    count: (index, value) => informer.countByIndex(nameOf(index), value),
    valuesIn: (index) => informer.indexValues(nameOf(index)),
    onChange: (handlers) => informer.onChange(handlers),
  };
}
