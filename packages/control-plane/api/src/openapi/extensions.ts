/**
 * Builds the `x-kubernetes-*` schema extensions, which kubectl uses to compute patches. They are the same in OpenAPI v2
 * and v3.
 */
import type { GroupVersionKind } from '../kind.ts';
import type { Merging, Model } from '../schema/schema.ts';

export type Extensions = Readonly<Record<`x-${string}`, unknown>>;

export function fieldExtensions({ patchStrategy, patchMergeKey, listType, mapKeys, mapType }: Merging): Extensions {
  return {
    ...(listType && { 'x-kubernetes-list-type': listType }),
    ...(mapKeys && { 'x-kubernetes-list-map-keys': mapKeys }),
    ...(mapType && { 'x-kubernetes-map-type': mapType }),
    ...(patchMergeKey !== undefined && { 'x-kubernetes-patch-merge-key': patchMergeKey }),
    ...(patchStrategy && { 'x-kubernetes-patch-strategy': patchStrategy }),
  };
}

/**
 * Returns the `x-kubernetes-*` extensions of a model.
 * @param gvks the kinds that have this model as their top-level type.
 */
export function modelExtensions({ atomic }: Model, gvks: readonly GroupVersionKind[]): Extensions {
  return {
    ...(gvks.length > 0 && { 'x-kubernetes-group-version-kind': gvks }),
    ...(atomic && { 'x-kubernetes-map-type': 'atomic' }),
  };
}
