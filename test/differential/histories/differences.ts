/**
 * Finds the differences between the normalized objects of the Kubernetes and the Flotilla control plane, ignoring those
 * that result from races in Kubernetes.
 */
import type { Observation } from '../accepted.ts';
import type { Both } from './planes.ts';
import type { View } from './view.ts';

export interface Difference extends Both<string | undefined> {
  /** The object that differs, as `Kind name`. */
  readonly object: string;
  /** The path of the field that differs. Empty if only one control plane has the object. */
  readonly path: string;
}

/**
 * Events that Kubernetes also records when one of its caches lags. They are ignored if Kubernetes has them and Flotilla
 * does not.
 */
const eventsOfLostRaces = /^(CronJob .* events\[(Missing|Unexpected)Job\]|StatefulSet .* events\[FailedUpdate\])$/;

/**
 * Fields of an EndpointSlice and of a Deployment's ReplicaSet that are ignored, because they depend on how many changes
 * each write happened to batch.
 */
const batchingFields = [
  /^EndpointSlice .*( metadata\.generation|\/last-change-trigger-time)$/,
  /^ReplicaSet web-HASH.* (metadata\.generation|status\.observedGeneration)$/,
];

function isLostRace({ object, path, flotilla }: Difference): boolean {
  const field = `${object} ${path}`;
  return batchingFields.some((one) => one.test(field)) || (flotilla === undefined && eventsOfLostRaces.test(field));
}

export function findDifferences({ real, flotilla }: Both<View>): readonly Difference[] {
  return keysOf(real, flotilla)
    .flatMap((object): readonly Difference[] => {
      const [theirs, ours] = [real.get(object)?.fields, flotilla.get(object)?.fields];
      if (!theirs || !ours) return [{ object, path: '', real: theirs && 'exists', flotilla: ours && 'exists' }];
      return keysOf(theirs, ours).map((path) => ({ object, path, real: theirs.get(path), flotilla: ours.get(path) }));
    })
    .filter((one) => one.real !== one.flotilla && !isLostRace(one));
}

function keysOf(a: ReadonlyMap<string, unknown>, b: ReadonlyMap<string, unknown>): readonly string[] {
  return [...new Set([...a.keys(), ...b.keys()])];
}

export function toObservation({ object, path, real = 'absent', flotilla = 'absent' }: Difference): Observation {
  const [kind = '', ...name] = object.split(' ');
  return { kind, on: name.join(' '), difference: `${path}: Kubernetes ${real}, Flotilla ${flotilla}` };
}

export function describe(difference: Difference): string {
  return `${difference.object} ${toObservation(difference).difference}`;
}
