/** How objects of a custom resource change their version. By the strategy `None` an object stays as it is, but for its apiVersion and the fields that the other version does not know. */
import type { Conversion, Kind } from '../../kind.ts';
import type { KubeObject } from '../../object.ts';
import { isReason } from '../../status.ts';
import type { CustomCodec } from './codec.ts';

/** Prunes and defaults a stored object by the current definition, without converting it. */
export function readStoredObject(object: KubeObject, versions: readonly Kind[]): KubeObject {
  const own = versions.find(({ apiVersion }) => apiVersion === object.apiVersion) ?? versions[0];
  if (!own) return object;
  const known = withoutUnknown(object, own);
  try {
    return own.resource.defaults(known);
  } catch (error) {
    // Defaults that came later may be too large for the object. Its owner must still be able to read and to delete the object.
    if (isReason(error, 'RequestEntityTooLarge')) return known;
    throw error;
  }
}

/** @param versions of the resource, the storage version first. */
export function plainConversion(versions: readonly Kind[]): Conversion {
  const converted = (object: KubeObject, kind: Kind | undefined): KubeObject =>
    !kind || object.apiVersion === kind.apiVersion
      ? object
      : withoutUnknown({ ...object, apiVersion: kind.apiVersion }, kind);
  return {
    strategy: 'None',
    served: (objects, kind) => objects.map((object) => converted(object, kind)),
    stored: (object) => converted(object, versions[0]),
    read: (object) => converted(readStoredObject(object, versions), versions[0]),
    now: converted,
    during: (compute) => compute(),
  };
}

/** Prunes the fields that the object's version does not define. */
export function withoutUnknown(object: KubeObject, { codec }: Kind): KubeObject {
  return (codec as CustomCodec).known(object);
}
