/** The etcd keys of objects: `/registry/RESOURCE/[NAMESPACE/]NAME`, as in Kubernetes. */
import type { Target } from '@flotilla/api';

/** The prefix of a collection's keys. */
export function collectionPrefix({ kind, namespace }: Pick<Target, 'kind' | 'namespace'>): string {
  const { namespaced, storagePrefix } = kind.resource;
  return namespaced && namespace !== '' ? `${storagePrefix}${namespace}/` : storagePrefix;
}

export function objectKey(target: Target): string {
  return collectionPrefix(target) + target.name;
}
