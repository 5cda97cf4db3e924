/**
 * The interface of an admission plugin: its inputs and its hooks. The plugins are listed in `plugins/order.ts`. A
 * plugin reads other objects only through a `ClusterReader`, which reads from caches. A rejection based on stale data
 * is automatically re-evaluated with fresh data (see `cluster-reader.ts`), so plugins do not need to handle staleness.
 */
import {
  type ApiError,
  type BodyType,
  deepEqual,
  type GroupResource,
  type Kind,
  type KubeObject,
  type Namespace,
  forbidden,
  namespaces,
  notFound,
} from '@flotilla/api';
import type { Operation } from '@flotilla/store-client';
import type { User } from '../request/user.ts';
import type { Guard } from '../store/guard.ts';

/**
 * The type of an object that webhooks and policies see. The object is partial because connect options, such as
 * PodExecOptions, have no metadata.
 */
export type ShownType = BodyType<Partial<KubeObject>>;

/** The kind of request that admission checks. */
export type Subject =
  /** A client's write to a stored object. */
  | { readonly type: 'write' }
  /**
   * An _order_: a request whose body is never stored, such as a Binding, an Eviction, a TokenRequest, or connect
   * options like PodExecOptions. `object` is that body.
   */
  | { readonly type: 'order'; readonly bodyType: ShownType }
  /**
   * The write that results from an already admitted request, such as the pod update for a Binding. Webhooks and
   * policies are not called again.
   */
  | { readonly type: 'consequence' };

export interface AdmissionAttributes {
  readonly subject: Subject;
  readonly user: User;
  /** Returns the IP address from which the request came. Absent for the server's own writes. */
  readonly sourceIp?: (() => string) | undefined;
  /** The operation of the request: a binding or an eviction is a CREATE of its subresource. */
  readonly operation: 'CREATE' | 'UPDATE' | 'DELETE' | 'CONNECT';
  /** True if the CREATE results from an update or a server-side apply of an object that did not exist. */
  readonly isCreatedByUpdate?: boolean;
  /** The options that the client gave, such as `fieldManager` or `gracePeriodSeconds`. */
  readonly options: object | undefined;
  /** The kind in the API version of the request. `object` and `current` are in the storage version. */
  readonly kind: Kind;
  readonly resource: GroupResource;
  readonly subresource: string;
  /** The namespace of the request. Empty for a cluster-scoped resource. */
  readonly namespace: string;
  readonly name: string;
  readonly dryRun: boolean;
  /** The object as it will be after the write. For a delete, this is the object's last state. */
  readonly object: KubeObject;
  /** The currently stored object. Undefined if the request creates a new object. */
  readonly current: KubeObject | undefined;
  /** The reinvocation state of the mutating phase. Undefined outside that phase. */
  readonly repeats?: Repeats | undefined;
  /** Adds a `Warning` header to the response. */
  readonly warn: (text: string) => void;
  /** Adds an annotation to the request's event in the audit log. */
  readonly annotate: (key: string, text: string) => void;
}

/**
 * The state for reinvoking mutating plugins. They run a second time if a webhook or policy changed the object, for
 * example so that an injected container gets defaults too.
 */
export interface Repeats {
  readonly isSecond: boolean;
  /** For each plugin or webhook that requested reinvocation, by name: the object as it was after its first run. */
  readonly left: Map<string, KubeObject>;
}

/**
 * Returns true if a mutating webhook or policy should run in this round. All run in the first round. In the second
 * round, one runs only if it requested reinvocation and the object has changed since its first run.
 */
export function isDue(name: string, { object, repeats }: AdmissionAttributes): boolean {
  if (repeats?.isSecond !== true) return true;
  const left = repeats.left.get(name);
  return left !== undefined && !deepEqual(left, object);
}

/**
 * Gives admission plugins read access to other objects in the cluster. The returned objects are shared with the cache
 * and must not be mutated.
 */
export interface ClusterReader {
  get<T extends KubeObject>(kind: Kind<T>, name: string, namespace?: string): Promise<T | undefined>;
  /**
   * Lists the objects of a kind.
   * @param namespace the namespace to list. If omitted or empty, all namespaces are listed.
   */
  list<T extends KubeObject>(kind: Kind<T>, namespace?: string): Promise<readonly T[]>;
  /**
   * Returns true if the cache already shows that no object of this kind exists. It never waits, so false can also mean
   * "unknown".
   */
  hasNone(kind: Kind): boolean;
  /**
   * Waits until the caches have every write that a process of this server has acknowledged.
   * @throws ApiError ServerTimeout if the caches don't catch up in time
   */
  awaitParameters(): Promise<void> | undefined;
  /**
   * True if `list` returns static manifests instead of stored objects. Those can't block their own removal, so they also
   * apply to the API's webhook configurations and policies.
   */
  readonly listsStaticManifests?: boolean;
}

/**
 * Returns a Namespace whose labels an admission decision depends on. A Namespace that is missing from the cache is an
 * error, because it must not be treated as having no labels.
 * @throws ApiError NotFound if the Namespace is missing. Like every rejection, this is re-evaluated if the cache was
 *   stale.
 */
export async function existingNamespace(cluster: ClusterReader, name: string): Promise<Namespace> {
  const found = await cluster.get(namespaces, name);
  if (!found) throw notFound({ group: '', resource: 'namespaces' }, name);
  return found;
}

/** The guards (preconditions) and store operations that a plugin adds to the transaction that writes the object. */
export interface Reservation {
  readonly guards: readonly Guard[];
  readonly operations: readonly Operation[];
  /**
   * Called once after the transaction has finished.
   * @param revision the store revision after the transaction, or undefined if nothing was written.
   */
  over(revision: number | undefined): void;
}

export interface AdmissionPlugin {
  /** The name of the plugin, which is the same as in Kubernetes if the plugin exists there. */
  readonly name: string;
  /**
   * The resources that the plugin applies to, such as `pods` or `ingresses.networking.k8s.io`. Default: all resources.
   */
  readonly resources?: readonly string[];
  /**
   * The kind whose objects configure the plugin, such as LimitRange. The plugin is skipped while no object of this kind
   * exists.
   */
  readonly configuredBy?: Kind | undefined;
  /**
   * Whether the plugin also runs for request bodies that are never stored, such as a Binding or an Eviction. By default
   * it runs only for stored objects.
   */
  readonly seesOrders?: boolean;
  /**
   * Whether the plugin runs for the pod update that results from a Binding. Default: false, because the Binding itself
   * has already been admitted.
   */
  readonly seesBoundPods?: boolean;
  /**
   * Whether the plugin runs user-defined webhooks or policies. If such a plugin changes the object, the built-in
   * mutating plugins run a second time.
   */
  readonly runsUserRules?: boolean;
  /**
   * Checks an update using only the stored object, before the body is read. Otherwise a patch error could reveal stored
   * data to a caller who may not see it.
   * @throws ApiError to reject the request.
   */
  screen?(attributes: AdmissionAttributes): void;
  /**
   * The mutating hook. Returns the object with the plugin's changes.
   * @throws ApiError to reject the request.
   */
  mutate?(attributes: AdmissionAttributes, cluster: ClusterReader): KubeObject | Promise<KubeObject>;
  /**
   * The validating hook, which sees the object as it will be stored.
   * @throws ApiError to reject the request.
   */
  validate?(attributes: AdmissionAttributes, cluster: ClusterReader): void | Promise<void>;
  /**
   * The last hook to run. It adds guards (preconditions) and store operations to the write's transaction, for rules
   * that must be enforced exactly, such as quotas.
   * @param after the object that the write will store, or undefined if the write removes the object.
   * @throws ApiError to reject the request.
   */
  reserve?(
    attributes: AdmissionAttributes,
    after: KubeObject | undefined,
    cluster: ClusterReader,
  ): Promise<Reservation | undefined>;
}

/** Formats a resource with its group, such as `ingresses.networking.k8s.io`, or `pods` for the core group. */
export function qualifiedName({ group, resource }: GroupResource): string {
  return group === '' ? resource : `${resource}.${group}`;
}

/**
 * Returns true if the request creates a new object, as opposed to a CREATE on a subresource such as `pods/eviction`.
 */
export function isCreation({ operation, subresource }: AdmissionAttributes): boolean {
  return operation === 'CREATE' && subresource === '';
}

/** Returns the Forbidden error with which a plugin rejects a request, in the same format as Kubernetes. */
export function admissionRejection({ resource, name }: AdmissionAttributes, detail: string): ApiError {
  return forbidden(resource, name, detail);
}

/**
 * An action that a plugin checks with the authorizer, when a request needs a permission beyond that for the request
 * itself.
 */
export interface Action {
  readonly verb: string;
  readonly group: string;
  readonly resource: string;
  readonly subresource?: string;
  /** The namespace of the action. Empty for a cluster-scoped action. */
  readonly namespace: string;
  readonly name: string;
  /** The URL path, for a non-resource action. If it is set, all other fields except `verb` are empty. */
  readonly path?: string;
}

export type Allows = (user: User, action: Action) => boolean | Promise<boolean>;
