/**
 * Supports owners that find their dependents with a selector, as a ReplicaSet finds its pods. All workload controllers
 * use this file to map a changed dependent to its owners, and to find the dependents of an owner.
 */
import {
  type Kind,
  type KubeObject,
  type LabelRequirements,
  type LabelSelector,
  controllerOf,
  matchesLabels,
  nothing,
  parseApiVersion,
  compileLabelSelector,
} from '@flotilla/api';
import { type ResourceType, keyOf } from '@flotilla/api-client';
import type { Caches } from '../caches/caches.ts';
import type { Concerns, ControllerContext } from '../framework/controller.ts';
import { claimObjects } from './claim.ts';
import { byController, uncontrolled } from './indexes.ts';

export interface OwnerKind<T extends KubeObject> {
  readonly type: Kind<T>;
  selectorOf(owner: T): LabelRequirements;
}

/** Returns the `OwnerKind` for a kind whose `spec.selector` is a label selector. */
export function selectingOwner<
  T extends KubeObject & { readonly spec: { readonly selector?: LabelSelector | undefined } },
>(type: Kind<T>): OwnerKind<T> {
  return { type, selectorOf: ({ spec }) => compileLabelSelector(spec.selector) };
}

/**
 * Returns a function that maps a changed dependent to the keys of the owners to reconcile: the dependent's controller
 * or, if it has no controller, every owner whose selector matches it.
 */
export function findOwners<T extends KubeObject>(
  caches: Caches,
  { type, selectorOf }: OwnerKind<T>,
): Concerns<KubeObject> {
  const owners = caches.of(type);
  return (dependent) => {
    const controller = controllerOf(dependent);
    const { namespace, labels } = dependent.metadata;
    if (controller)
      return isOfType(controller, type) ? [keyOf({ metadata: { namespace, name: controller.name } })] : [];
    return owners
      .inNamespace(namespace)
      .filter((owner) => matchesLabels(selectorOf(owner), labels))
      .map(keyOf);
  };
}

function isOfType(
  { apiVersion, kind }: { readonly apiVersion: string; readonly kind: string },
  type: ResourceType,
): boolean {
  return kind === type.kind && parseApiVersion(apiVersion).group === type.group;
}

/**
 * Returns the dependent's controlling owner from the cache, or undefined if that owner is not of the given type or is
 * not cached.
 */
export function controllerAmong<T extends KubeObject>(
  caches: Caches,
  type: ResourceType<T>,
  dependent: KubeObject,
): T | undefined {
  const reference = controllerOf(dependent);
  if (!reference || !isOfType(reference, type)) return undefined;
  const owner = caches
    .of(type)
    .get(keyOf({ metadata: { namespace: dependent.metadata.namespace, name: reference.name } }));
  return owner?.metadata.uid === reference.uid ? owner : undefined;
}

export interface Dependents<O extends KubeObject, T extends KubeObject> {
  readonly owner: O;
  readonly ownerKind: OwnerKind<O>;
  readonly type: ResourceType<T>;
  /** Selects the dependents to consider. Objects that it rejects are not returned, adopted or released. */
  readonly filter?: (dependent: T) => boolean;
}

/**
 * Returns the dependents that the owner controls. It first adopts matching objects that have no controller, and
 * releases those that no longer match.
 */
export async function findDependents<O extends KubeObject, T extends KubeObject>(
  { caches, client }: Pick<ControllerContext, 'caches' | 'client'>,
  { owner, ownerKind, type, filter = () => true }: Dependents<O, T>,
  signal: AbortSignal,
): Promise<readonly T[]> {
  const { namespace, name, uid = '' } = owner.metadata;
  const cache = caches.of(type);
  const candidates = [...cache.find(byController, uid), ...cache.find(uncontrolled, namespace ?? '')];
  return await claimObjects({
    owner,
    selector: ownerKind.selectorOf(owner),
    candidates: candidates.filter(filter),
    resource: client.resource(type),
    freshOwner: () => client.resource(ownerKind.type).get({ namespace, name }, { signal }),
    signal,
  });
}

/** Returns an `OwnerKind` whose selector matches no objects, so that the owner never adopts any. */
export function nothingSelected<T extends KubeObject>(type: Kind<T>): OwnerKind<T> {
  return { type, selectorOf: () => nothing };
}
