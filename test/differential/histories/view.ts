/**
 * Normalizes the objects of a history (a sequence of steps) for comparison. It removes everything that would also
 * differ between two runs of Kubernetes: UIDs, timestamps, addresses, generated names, template hashes, the choice
 * among equivalent nodes, and the order of sets.
 */
import {
  type ControllerRevision,
  type Deployment,
  type Event,
  type KubeObject,
  type PersistentVolumeClaim,
  type PodDisruptionBudget,
  type ReplicaSet,
  controllerOf,
} from '@flotilla/api';
import { isRecord } from '@flotilla/base';
import type { Plane } from './planes.ts';
import { isPod } from './steps.ts';

export interface ObjectView {
  readonly object: KubeObject;
  /**
   * Maps each field path to its value, for example `status.conditions[Ready].status` to `True`, and `events[Scheduled]`
   * to `Normal`.
   */
  readonly fields: ReadonlyMap<string, string>;
}

/**
 * The normalized objects, sorted and keyed by `Kind name`. Objects whose names differ only in a random suffix are
 * numbered.
 */
export type View = ReadonlyMap<string, ObjectView>;

const chance: readonly (readonly [RegExp, string])[] = [
  [/[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}/g, 'UID'],
  [/\d{4}-\d\d-\d\dT[\d:.]+Z/g, 'TIME'],
  [/\b10(\.\d+){3}\b/g, 'IP'],
  [/kube-api-access-\w{5}/g, 'kube-api-access-*'],
  [/-----BEGIN CERTIFICATE[^"]*/g, 'CERTIFICATE'],
  [/"resourceVersion":"\d+"/g, '"resourceVersion":"VERSION"'],
  [/"nodePort":\d+/g, '"nodePort":"PORT"'],
  [/"nodeName":"node-[012]"/g, '"nodeName":"NODE"'],
  [/(zone":|"forZones":\[\{"name":|"forNodes":\[\{"name":)"[^"]+"/g, '$1"PLACE"'],
  // kube-scheduler's plugin for device claims adds this text to every rejection message. Flotilla's scheduler does not
  // have that plugin.
  [/no new claims to deallocate, /g, ''],
  // Masks the random suffix in the name of a pod whose creation was forbidden.
  [/(pods \\"[^"]*-)\w{5}(\\" is forbidden)/g, '$1*$2'],
];

/**
 * Masks the reason and message of a Deployment's Progressing condition. They depend on timing: a stalled rollout keeps
 * its first reason if no status was written before its pods appeared.
 */
const rolloutChance: typeof chance = [
  [/"reason":"(NewReplicaSetCreated|FoundNewReplicaSet|ReplicaSetUpdated)"/g, '"reason":"PROGRESS"'],
  [/(?:(?:Created|Found) new replica set (\\"[^"]+")|ReplicaSet (\\"[^"]+") is progressing\.)/g, 'PROGRESS of $1$2'],
];

const isFirstRolloutWithoutPods = (object: KubeObject): boolean =>
  object.kind === 'Deployment' && object.metadata.generation === 1 && !(object as Deployment).status?.replicas;

/** Matches the paths of lists whose order is irrelevant. These lists are sorted before the comparison. */
const sets = /^(endpoints|subsets|ports|status\.active|metadata\.finalizers)$|^subsets\[\d+\]\.\w+$/;

/**
 * Returns a function that computes the current objects of one namespace, normalized for comparison. It remembers
 * generated names and hashes between calls, because other objects may still refer to a deleted object.
 */
export function viewer(plane: Plane, namespace: string): () => View {
  const generated = new Map<string, string>();
  const hashes = new Map<string, string>();
  return () => {
    const objects = plane.objectsOf(namespace);
    for (const object of objects) {
      const { name, generateName = object.kind === 'EndpointSlice' ? name.replace(/\w+$/, '') : undefined } =
        object.metadata;
      if (generateName !== undefined && /[\da-z]{5}$/.test(name)) generated.set(name, `${generateName}*`);
      const [hash, image] = hashOf(object);
      if (hash !== undefined) hashes.set(hash, `HASH(${image})`);
    }
    // Ignore PodDisruptionBudgets while a pod's owner is missing, because it depends on the order of events whether
    // Kubernetes then fails to compute the budget.
    const uids = new Set(objects.map(({ metadata }) => metadata.uid));
    const hasOwnerlessPod = objects.filter(isPod).some((pod) => !uids.has(controllerOf(pod)?.uid ?? pod.metadata.uid));
    // Ignore ControllerRevisions while a StatefulSet is being deleted. In Kubernetes, the garbage collector deletes
    // them while a sync of the StatefulSet may recreate the newest one.
    const isSetDeleted = objects.some(({ kind, metadata }) => kind === 'StatefulSet' && metadata.deletionTimestamp);
    const ignored = [hasOwnerlessPod && 'PodDisruptionBudget', isSetDeleted && 'ControllerRevision'];
    const compared = objects.filter(({ kind }) => !ignored.includes(kind));
    const views = compared.map((object) => {
      let text = JSON.stringify(object)
        .replace(/[\da-z-]+/g, (word) => generated.get(word) ?? word)
        .replace(/[\da-z]{6,}/g, (word) => hashes.get(word) ?? word);
      for (const [pattern, replacement] of [...chance, ...(isFirstRolloutWithoutPods(object) ? [] : rolloutChance)])
        text = text.replace(pattern, replacement);
      // Mask observedGeneration, because a PodDisruptionBudget whose status cannot be computed keeps the value from its
      // last successful sync, which may have happened before there were pods.
      if (isUncounted(object)) text = text.replace(/"observedGeneration":\d+/g, '"observedGeneration":null');
      if (isSetDeleted) text = text.replace(/"current(Revision|Replicas)":[^,}]+/g, '"current$1":null');
      const { apiVersion: _, ...plain } = JSON.parse(text) as KubeObject;
      const fields = new Map([...fieldsOf(plain, ''), ...reasonsOf(object, objects, plane.eventsAbout(object))]);
      return { object, fields, name: `${object.kind} ${plain.metadata.name}`, rank: rankOf(fields) };
    });
    const view = new Map<string, ObjectView>();
    for (const one of views.sort((a, b) => compareText(a.name, b.name) || compareText(a.rank, b.rank))) {
      let key = one.name;
      for (let number = 2; view.has(key); number++) key = `${one.name} (${number})`;
      view.set(key, one);
    }
    return view;
  };
}

const compareText = (a: string, b: string): number => Number(a > b) - Number(a < b);

/** Returns the template hash from the object's labels, and the image of that template. */
function hashOf(object: KubeObject): readonly [hash?: string | undefined, image?: string | undefined] {
  const { labels = {} } = object.metadata;
  const label =
    labels['pod-template-hash'] ?? labels['controller-revision-hash'] ?? labels['controller.kubernetes.io/hash'];
  const { spec, data } = object as Partial<ReplicaSet & ControllerRevision>;
  const image = /"image":"([^"]+)"/.exec(JSON.stringify(data ?? spec ?? ''))?.[1];
  return image === undefined ? [] : [label?.replace(/.*-/, ''), image];
}

/**
 * Matches the fields that distinguish objects with the same normalized name. They determine the order in which such
 * objects are numbered.
 */
const distinguishing =
  /^(metadata\.(labels|annotations\.(?!endpoints)|deletionTimestamp|ownerReferences)|spec\.affinity|addressType|ports|status\.(phase|conditions\[Ready\]\.status)|.*exitCode$)/;

function rankOf(fields: ReadonlyMap<string, string>): string {
  return [...fields].filter(([path]) => distinguishing.test(path)).join();
}

/**
 * Flattens a value into pairs of field path and JSON value. An empty list or map yields no pairs, so it equals an
 * absent one.
 */
function fieldsOf(value: unknown, path: string): readonly (readonly [string, string])[] {
  if (Array.isArray(value)) {
    const formatItem = (item: unknown): string => fieldsOf(item, `${path}[0]`).join();
    const items: unknown[] = sets.test(path)
      ? value.toSorted((a, b) => compareText(formatItem(a), formatItem(b)))
      : value;
    const keyOf = (item: unknown, index: number): string =>
      String(path.endsWith('conditions') && isRecord(item) ? item['type'] : index);
    return items.flatMap((item, index) => fieldsOf(item, `${path}[${keyOf(item, index)}]`));
  }
  if (!isRecord(value)) return value === null ? [] : [[path, JSON.stringify(value)]];
  return Object.keys(value)
    .sort()
    .flatMap((key) => fieldsOf(value[key], path === '' ? key : `${path}.${key}`));
}

const isUncounted = (budget: KubeObject): boolean =>
  (budget as PodDisruptionBudget).status?.conditions?.[0]?.reason === 'SyncFailed';
const isSelected = (object: KubeObject): boolean => isPod(object) && object.metadata.labels?.['app'] === 'web';
const isUnbound = (claim: KubeObject): boolean => (claim as PersistentVolumeClaim).spec.volumeName === undefined;

/**
 * Reasons of Events that depend on timing, because a controller may or may not observe a transient state. Such an Event
 * is compared only while its predicate here shows that the state still holds.
 */
const lasts: Readonly<Record<string, (object: KubeObject, all: readonly KubeObject[]) => boolean>> = {
  FailedScheduling: (pod) => isPod(pod) && pod.spec.nodeName === undefined,
  WaitForFirstConsumer: (claim, all) => isUnbound(claim) && !all.some(isPod),
  WaitForPodScheduled: (claim, all) =>
    isUnbound(claim) && all.some((pod) => isPod(pod) && pod.metadata.name === claim.metadata.name),
  FailedBinding: isUnbound,
  ProvisioningFailed: isUnbound,
  ExternalProvisioning: isUnbound,
  NoPods: (_, all) => !all.some(isSelected),
  UnmanagedPods: (_, all) => all.some((pod) => isSelected(pod) && !controllerOf(pod)),
  CalculateExpectedPodCountFailed: isUncounted,
};

function reasonsOf(
  object: KubeObject,
  all: readonly KubeObject[],
  events: readonly Event[],
): readonly (readonly [string, string])[] {
  // Ignore the UnmanagedPods Event if a PodDisruptionBudget's status cannot be computed. The controller's retries may
  // exhaust the Event rate limit (a burst of 25), so UnmanagedPods may never be recorded.
  const mayBeDropped = events.some(({ reason }) => reason === 'CalculateExpectedPodCountFailed') && 'UnmanagedPods';
  return events
    .filter(({ reason }) => reason !== mayBeDropped)
    .filter(({ reason = '' }) => lasts[reason]?.(object, all) ?? true)
    .map(({ reason, type = '' }) => [`events[${reason}]`, type]);
}
