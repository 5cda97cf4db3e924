/**
 * One plugin of admission, as a row of the list in `plugins/order.ts`: the input that it gets, and what it may do. A plugin reads other
 * kinds through a `ClusterReader` only. That reader answers from caches, and a rejection that was decided on an old state is decided
 * again on a new one (`cluster-reader.ts`), so a plugin need not care how new its answers are.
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
import type { Operation } from '@flotilla/etcd-client';
import type { User } from '../request/user.ts';
import type { Guard } from '../store/guard.ts';

/** The type of an object that webhooks and policies see. The options of a connection have no metadata. */
export type ShownType = BodyType<Partial<KubeObject>>;

/** The kind of request that admission checks. */
export type Subject =
  /** A client's write to a stored object. */
  | { readonly type: 'write' }
  /**
   * An _order_, which is a body that is never stored: a Binding, an Eviction, a TokenRequest, or the options of a
   * connection. `object` is that body.
   */
  | { readonly type: 'order'; readonly bodyType: ShownType }
  /** A write that carries out an admitted order. Webhooks and policies are not asked again. */
  | { readonly type: 'consequence' };

export interface AdmissionAttributes {
  readonly subject: Subject;
  readonly user: User;
  /** The operation of the request: a binding or an eviction is a CREATE of its subresource. */
  readonly operation: 'CREATE' | 'UPDATE' | 'DELETE' | 'CONNECT';
  /** Whether a CREATE comes from an update or an apply that found no object. */
  readonly isCreatedByUpdate?: boolean;
  /** The options that the client gave, such as `fieldManager` or `gracePeriodSeconds`. */
  readonly options: object | undefined;
  /** The kind in the version of the request; `object` and `current` have the stored shape. */
  readonly kind: Kind;
  readonly resource: GroupResource;
  readonly subresource: string;
  /** Empty for cluster scope. */
  readonly namespace: string;
  readonly name: string;
  readonly dryRun: boolean;
  /** The object after the write; for a removal, its last state. */
  readonly object: KubeObject;
  /** The object that is stored now; undefined when the request makes a new object. */
  readonly current: KubeObject | undefined;
  /** The state of the two rounds of mutating plugins; undefined for all other plugins. */
  readonly repeats?: Repeats | undefined;
  /** Adds a `Warning` header to the response. */
  readonly warn: (text: string) => void;
  /** Adds an annotation to the request's event in the audit log. */
  readonly annotate: (key: string, text: string) => void;
}

/** The mutating plugins run a second time after a webhook or a policy has changed the object: a container that it added needs defaults too. */
export interface Repeats {
  readonly isSecond: boolean;
  /** Name of a plugin or webhook that asks for a second run → the object as it left it. */
  readonly left: Map<string, KubeObject>;
}

/** In the second round, only the webhooks and policies that asked for it run, and only if the object has changed since their first run. */
export function isDue(name: string, { object, repeats }: AdmissionAttributes): boolean {
  if (repeats?.isSecond !== true) return true;
  const left = repeats.left.get(name);
  return left !== undefined && !deepEqual(left, object);
}

/** The other objects of the cluster. What it returns is shared: it must not be changed. */
export interface ClusterReader {
  get<T extends KubeObject>(kind: Kind<T>, name: string, namespace?: string): Promise<T | undefined>;
  /** @param namespace empty: all of them. */
  list<T extends KubeObject>(kind: Kind<T>, namespace?: string): Promise<readonly T[]>;
  /** True if it is known without waiting that `list` would find nothing in any namespace. */
  hasNone(kind: Kind): boolean;
}

/**
 * The namespace whose labels decide about a request. A namespace that the cache lacks must not count as one without labels.
 * @throws ApiError NotFound. Like every rejection, this one is decided again on a newer cache.
 */
export async function existingNamespace(cluster: ClusterReader, name: string): Promise<Namespace> {
  const found = await cluster.get(namespaces, name);
  if (!found) throw notFound({ group: '', resource: 'namespaces' }, name);
  return found;
}

/** The guards and operations that a plugin adds to the transaction that writes the object. */
export interface Reservation {
  readonly guards: readonly Guard[];
  readonly operations: readonly Operation[];
  /** Called once, when the transaction is over. @param revision the store's revision after it; undefined when nothing was written. */
  over(revision: number | undefined): void;
}

export interface AdmissionPlugin {
  /** Kubernetes' name of the plugin. */
  readonly name: string;
  /** The resources that the plugin is asked about, such as `pods` and `ingresses.networking.k8s.io`. Default: all. */
  readonly resources?: readonly string[];
  /** The plugin has nothing to do, and is skipped, while there is no object of this kind. */
  readonly configuredBy?: Kind | undefined;
  /** Whether the plugin is asked about orders too. Default: only about objects that are stored. */
  readonly seesOrders?: boolean;
  /** Whether the plugin is asked about the pod that a binding writes. Default: no, because the binding was admitted as an order. */
  readonly seesBoundPods?: boolean;
  /** Whether the plugin changes objects by webhooks or policies. After such a change, the built-in plugins run a second time. */
  readonly runsUserRules?: boolean;
  /**
   * Checks an update by the stored object alone, before the body is read. Otherwise an error about a patch could quote
   * stored data to a caller who may not see it.
   * @throws ApiError
   */
  screen?(attributes: AdmissionAttributes): void;
  /** @returns the changed object. @throws ApiError for an object that may not be written. */
  mutate?(attributes: AdmissionAttributes, cluster: ClusterReader): KubeObject | Promise<KubeObject>;
  /** @throws ApiError for an object that may not be written. */
  validate?(attributes: AdmissionAttributes, cluster: ClusterReader): void | Promise<void>;
  /**
   * Runs last, for rules that must be exact, such as quotas.
   * @param after the object that the write leaves in the store; undefined when the object is removed.
   * @throws ApiError for an object that may not be written.
   */
  reserve?(
    attributes: AdmissionAttributes,
    after: KubeObject | undefined,
    cluster: ClusterReader,
  ): Promise<Reservation | undefined>;
}

/** `pods`, or `ingresses.networking.k8s.io`. */
export function qualifiedName({ group, resource }: GroupResource): string {
  return group === '' ? resource : `${resource}.${group}`;
}

/** Whether a request makes a new object, not a subresource of an existing one. */
export function isCreation({ operation, subresource }: AdmissionAttributes): boolean {
  return operation === 'CREATE' && subresource === '';
}

/** The rejection of a plugin, in Kubernetes' words. */
export function admissionRejection({ resource, name }: AdmissionAttributes, detail: string): ApiError {
  return forbidden(resource, name, detail);
}

/** A question that some plugins ask the authorizer: whether a user may also do something other than the request itself. */
export interface Action {
  readonly verb: string;
  readonly group: string;
  readonly resource: string;
  readonly subresource?: string;
  /** Empty for cluster scope. */
  readonly namespace: string;
  readonly name: string;
  /** The path, for an action on a path that is no resource; then all other fields except the verb are empty. */
  readonly path?: string;
}

export type Allows = (user: User, action: Action) => boolean | Promise<boolean>;
