/** Builds the store keys of objects, which have the form `/registry/RESOURCE/[NAMESPACE/]NAME`, as in Kubernetes. */
import type { Target } from '@flotilla/api';

/** Returns the common prefix of the store keys in a collection. */
export function collectionPrefix({ kind, namespace }: Pick<Target, 'kind' | 'namespace'>): string {
  const { namespaced, storagePrefix } = kind.resource;
  return namespaced && namespace !== '' ? `${storagePrefix}${namespace}/` : storagePrefix;
}

export function objectKey(target: Target): string {
  return collectionPrefix(target) + target.name;
}
