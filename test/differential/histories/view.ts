/**
 * The objects of a history without what two runs of Kubernetes would not share either: uids, times, addresses, generated names, template
 * hashes, the choice among equal nodes, and the order of sets.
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
  /** Field path → value, such as `status.conditions[Ready].status` → `True`, and `events[Scheduled]` → `Normal`. */
  readonly fields: ReadonlyMap<string, string>;
}

/** Objects by `Kind name`, sorted. Those whose names differ only in a random suffix are numbered. */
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
  // kube-scheduler's plugin for device claims, which ours lacks, adds this to every rejection.
  [/no new claims to deallocate, /g, ''],
  // The name of a pod that was rejected.
  [/(pods \\"[^"]*-)\w{5}(\\" is forbidden)/g, '$1*$2'],
];

/** A stalled rollout keeps its first reason if no status was written before its pods appeared. */
const rolloutChance: typeof chance = [
  [/"reason":"(NewReplicaSetCreated|FoundNewReplicaSet|ReplicaSetUpdated)"/g, '"reason":"PROGRESS"'],
  [/(?:(?:Created|Found) new replica set (\\"[^"]+")|ReplicaSet (\\"[^"]+") is progressing\.)/g, 'PROGRESS of $1$2'],
];

const isFirstRolloutWithoutPods = (object: KubeObject): boolean =>
  object.kind === 'Deployment' && object.metadata.generation === 1 && !(object as Deployment).status?.replicas;

/** Lists whose order means nothing. */
const sets = /^(endpoints|subsets|ports|status\.active|metadata\.finalizers)$|^subsets\[\d+\]\.\w+$/;

/** Returns a function that gives the present view of one namespace. It remembers names, since others may refer to a deleted object. */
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
    // Whether Kubernetes fails to count a budget with a pod whose owner is gone depends on the order of events.
    const uids = new Set(objects.map(({ metadata }) => metadata.uid));
    const hasOwnerlessPod = objects.filter(isPod).some((pod) => !uids.has(controllerOf(pod)?.uid ?? pod.metadata.uid));
    // Kubernetes races with its garbage collector for the revisions of a StatefulSet that is being deleted: a sync makes the newest again.
    const isSetDeleted = objects.some(({ kind, metadata }) => kind === 'StatefulSet' && metadata.deletionTimestamp);
    const ignored = [hasOwnerlessPod && 'PodDisruptionBudget', isSetDeleted && 'ControllerRevision'];
    const compared = objects.filter(({ kind }) => !ignored.includes(kind));
    const views = compared.map((object) => {
      let text = JSON.stringify(object)
        .replace(/[\da-z-]+/g, (word) => generated.get(word) ?? word)
        .replace(/[\da-z]{6,}/g, (word) => hashes.get(word) ?? word);
      for (const [pattern, replacement] of [...chance, ...(isFirstRolloutWithoutPods(object) ? [] : rolloutChance)])
        text = text.replace(pattern, replacement);
      // A budget that cannot be counted keeps the generation of its last count, which may be of a moment without pods.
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

/** The hash that the object is labelled with, and the image of that template. */
function hashOf(object: KubeObject): readonly [hash?: string | undefined, image?: string | undefined] {
  const { labels = {} } = object.metadata;
  const label =
    labels['pod-template-hash'] ?? labels['controller-revision-hash'] ?? labels['controller.kubernetes.io/hash'];
  const { spec, data } = object as Partial<ReplicaSet & ControllerRevision>;
  const image = /"image":"([^"]+)"/.exec(JSON.stringify(data ?? spec ?? ''))?.[1];
  return image === undefined ? [] : [label?.replace(/.*-/, ''), image];
}

/** The fields that tell objects of the same name apart. */
const distinguishing =
  /^(metadata\.(labels|annotations\.(?!endpoints)|deletionTimestamp|ownerReferences)|spec\.affinity|addressType|ports|status\.(phase|conditions\[Ready\]\.status)|.*exitCode$)/;

function rankOf(fields: ReadonlyMap<string, string>): string {
  return [...fields].filter(([path]) => distinguishing.test(path)).join();
}

/** An empty list or map has no fields, and so equals an absent one. */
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

/** These events are also recorded in passing, if a controller happens to see a brief state. They count only while that state lasts. */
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
  // The retries of a budget that cannot be counted may use up its burst of 25 warnings, and a later one is then dropped.
  const mayBeDropped = events.some(({ reason }) => reason === 'CalculateExpectedPodCountFailed') && 'UnmanagedPods';
  return events
    .filter(({ reason }) => reason !== mayBeDropped)
    .filter(({ reason = '' }) => lasts[reason]?.(object, all) ?? true)
    .map(({ reason, type = '' }) => [`events[${reason}]`, type]);
}
