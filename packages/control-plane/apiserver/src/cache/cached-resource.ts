/** Maps each API version of a custom resource to one shared resource, so that all versions use the same watch cache. */
import type { Resource } from '@flotilla/api';

const merged = new WeakMap<Resource, Resource>();

/**
 * Returns the resource definition that the watch cache uses for a resource. For a custom resource, this is the storage
 * version extended with the selectable fields of all versions, because each version may declare different ones.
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
