/**
 * Converts custom resources between versions with the conversion strategy `None`. This strategy only changes the
 * apiVersion, and prunes the fields that are not in the target version's schema.
 */
import type { Conversion, Kind } from '../../kind.ts';
import type { KubeObject } from '../../object.ts';
import { isReason } from '../../status.ts';
import type { CustomCodec } from './codec.ts';

/** Prunes and defaults a stored object according to the current CRD, without converting it to another version. */
export function readStoredObject(object: KubeObject, versions: readonly Kind[]): KubeObject {
  const own = versions.find(({ apiVersion }) => apiVersion === object.apiVersion) ?? versions[0];
  if (!own) return object;
  const known = withoutUnknown(object, own);
  try {
    return own.resource.defaults(known);
  } catch (error) {
    // Defaults that were added to the CRD later may make the object too large. They are then skipped, so that the
    // object can still be read and deleted.
    if (isReason(error, 'RequestEntityTooLarge')) return known;
    throw error;
  }
}

/**
 * Creates the conversion for the strategy `None`.
 * @param versions the kinds of all versions of the resource, with the storage version first
 */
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
