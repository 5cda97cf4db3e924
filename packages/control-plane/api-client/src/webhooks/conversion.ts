/** Answers ConversionReviews. Every conversion passes through the version that the controller reconciles, the hub. */
import type { KubeObject } from '@flotilla/api';
import { type JsonObject, errorMessageOf, isRecord, recordsInList } from '@flotilla/base';
import type { ResourceType } from '../client/client.ts';
import { definitionNameOf, definitionOf } from './names.ts';
import { checkedJson } from '../transport/large-integers.ts';

/** The top-level fields that differ in the other version. A field that is left out is copied. */
export type ConvertedFields<T extends KubeObject> = Omit<T, 'apiVersion' | 'kind' | 'metadata'> &
  Partial<Pick<T, 'metadata'>>;

/** Converts between two versions of a kind. `conversion` creates one. */
export interface VersionConversion {
  readonly other: ResourceType;
  readonly hub: ResourceType;
  toHub(object: KubeObject): object | Promise<object>;
  fromHub(object: KubeObject): object | Promise<object>;
}

/**
 * Returns an entry for the option `convert`. A round trip must lose nothing, so keep a field that one version lacks in
 * an annotation.
 * @param hub the controller's `kind`
 */
export function conversion<Other extends KubeObject, Hub extends KubeObject>(
  other: ResourceType<Other>,
  hub: ResourceType<Hub>,
  functions: {
    toHub(object: NoInfer<Other>): ConvertedFields<NoInfer<Hub>> | Promise<ConvertedFields<NoInfer<Hub>>>;
    fromHub(object: NoInfer<Hub>): ConvertedFields<NoInfer<Other>> | Promise<ConvertedFields<NoInfer<Other>>>;
  },
): VersionConversion {
  return { ...functions, other, hub };
}

/** Returns a problem for each malformed entry, and for each version of the kind that no entry converts. */
export function findConversionProblems(kind: ResourceType, entries: readonly VersionConversion[]): readonly string[] {
  const definition = definitionOf(kind);
  if (!definition) return ['convert: "kind" must come from customResource()'];
  const isValid = (entry: Partial<VersionConversion> | undefined): boolean =>
    [entry?.other, entry?.hub].every((one) => one && definitionNameOf(one) === definitionNameOf(kind)) &&
    entry?.hub?.version === kind.version &&
    entry.other?.version !== kind.version &&
    [entry.toHub, entry.fromHub].every((one) => typeof one === 'function');
  if (!entries.every(isValid))
    return ['convert: each entry must be conversion(otherVersion, kind, { toHub, fromHub })'];
  return definition.spec.versions
    .filter(({ name }) => name !== kind.version && !entries.some(({ other }) => other.version === name))
    .map(({ name }) => `convert: there is no conversion for the version ${name}`);
}

interface Review {
  readonly kind: ResourceType;
  readonly convert: readonly VersionConversion[];
}

/** Returns the response to the `request` of a ConversionReview. */
export async function reviewConversion(
  request: JsonObject,
  { kind, convert }: Review,
  onFailure: (error: unknown) => void,
): Promise<object> {
  const hubVersion = `${kind.group}/${kind.version}`;
  const desired = String(request['desiredAPIVersion']);
  const entryFor = (apiVersion: string): VersionConversion => {
    const entry = convert.find(({ other }) => `${other.group}/${other.version}` === apiVersion);
    if (!entry) throw new Error(`there is no conversion for ${apiVersion}`);
    return entry;
  };
  const convertWith = async (step: 'toHub' | 'fromHub', object: KubeObject): Promise<KubeObject> => {
    const [other, apiVersion] = step === 'toHub' ? [object.apiVersion, hubVersion] : [desired, desired];
    const fields: unknown = await Promise.resolve(entryFor(other)[step](object));
    // Otherwise the API server would prune the unconverted fields, and lose their values.
    if (!isRecord(fields)) throw new TypeError(`${step} must return the fields that differ, such as { spec }`);
    return { ...object, ...fields, apiVersion };
  };
  const convertOne = async (object: KubeObject): Promise<KubeObject> => {
    if (object.apiVersion === desired) return object;
    const hub = object.apiVersion === hubVersion ? object : await convertWith('toHub', object);
    return desired === hubVersion ? hub : await convertWith('fromHub', hub);
  };
  try {
    const objects = recordsInList(request['objects']) as unknown as readonly KubeObject[];
    const convertedObjects = await Promise.all(objects.map(convertOne));
    checkedJson(convertedObjects);
    return { result: { status: 'Success' }, convertedObjects };
  } catch (error) {
    onFailure(error);
    return { result: { status: 'Failure', message: errorMessageOf(error) } };
  }
}
