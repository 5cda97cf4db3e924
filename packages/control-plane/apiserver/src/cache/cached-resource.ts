/** The resource that all versions of a custom resource share in the server's cache. */
import type { Resource } from '@flotilla/api';

const merged = new WeakMap<Resource, Resource>();

/**
 * The resource whose rules the cache uses for its objects: that of the storage version. Each version of a custom resource may offer its own
 * fields to selectors; the cache has the values of all.
 */
export function cachedResource(resource: Resource): Resource {
  const [stored] = resource.versions;
  if (!stored?.conversion) return resource;
  const known = merged.get(stored.resource);
  if (known) return known;
  const fieldSelectors = Object.assign(
    {},
    ...resource.versions.map((one) => one.resource.fieldSelectors),
  ) as Resource['fieldSelectors'];
  const made = { ...stored.resource, fieldSelectors };
  merged.set(stored.resource, made);
  return made;
}
