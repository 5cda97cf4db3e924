/**
 * Refuses to create an object of a custom resource whose definition is deleted or being deleted. That deletion removes
 * all objects.
 */
import { type Target, forbidden, isTerminating, resourceOf, unknownResource } from '@flotilla/api';
import { type Holder, type Life, lifeOf } from '../registry/life-guard.ts';

export function definitionLife(definitions: Omit<Holder, 'key' | 'check'>, { kind }: Target): Life {
  const { group, plural } = kind.resource;
  return lifeOf({
    ...definitions,
    key: `${definitions.resource.storagePrefix}${plural}.${group}`,
    check(stored, target) {
      if (!stored) throw unknownResource();
      if (!isTerminating(stored.object)) return stored;
      const detail = 'create not allowed while custom resource definition is terminating';
      throw forbidden(resourceOf(target), target.name, detail);
    },
  });
}
