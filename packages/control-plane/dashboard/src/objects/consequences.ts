/** The consequences of a change, which the page tells the user before it makes the change. */
import type { CronJob, Job, KubeObject, Pod, autoscalingV2 } from '@flotilla/api';
import { conditionsOf } from './health.ts';
import { controllerUidOf, occupiesNode } from './holdings.ts';
import { objectKeyOf, qualifiedKindName } from './kinds.ts';

/** A drain leaves static pods and those of DaemonSets. */
export function isEvictedByDrain({ metadata: { annotations, ownerReferences } }: Pod): boolean {
  return (
    annotations?.['kubernetes.io/config.mirror'] === undefined &&
    !ownerReferences?.some(({ kind, controller }) => controller && kind === 'DaemonSet')
  );
}

/** Warns of the pods of a node for which `kubectl drain` demands `--force` or `--delete-emptydir-data`. */
export function drainWarnings(pods: readonly Pod[]): readonly string[] {
  const evicted = pods.filter((pod) => occupiesNode(pod) && isEvictedByDrain(pod));
  const warn = (text: string, applies: (pod: Pod) => unknown): readonly string[] => {
    const names = evicted.filter(applies).map(objectKeyOf);
    return names.length > 0 ? [`${text}: ${names.join(', ')}`] : [];
  };
  return [
    ...warn('No controller will replace', (pod) => !controllerUidOf(pod)),
    ...warn('Data in emptyDir volumes is lost', ({ spec }) => spec.volumes?.some(({ emptyDir }) => emptyDir)),
  ];
}

/** To delete an object of these kinds, the user types its name. */
const graveLosses = new Map([
  ['Namespace', 'Everything in it is deleted too.'],
  ['CustomResourceDefinition', 'All objects of this kind are deleted too.'],
  ['PersistentVolumeClaim', 'Its data is deleted too, unless the reclaim policy of its volume is Retain.'],
  ['PersistentVolume', 'Its data is deleted too, unless its reclaim policy is Retain.'],
  ['Node', 'Its pods are deleted too, regardless of disruption budgets.'],
]);

/** Says what else happens when the object is deleted, and whether the user must type its name. */
export function deletionWarning(object: KubeObject): { readonly text: string; readonly isGrave: boolean } {
  const loss = graveLosses.get(qualifiedKindName(object));
  const usual = controllerUidOf(object)
    ? 'Its controller may create a replacement.'
    : 'The objects that it owns are deleted too.';
  return { text: loss ?? usual, isGrave: loss !== undefined };
}

/** The autoscaler, or else the controller, that may undo a change to the object's replicas. */
export function findReplicaManager(
  { kind, metadata: { name, ownerReferences } }: KubeObject,
  autoscalers: readonly autoscalingV2.HorizontalPodAutoscaler[],
): Partial<Record<'kind' | 'name', string | undefined>> | undefined {
  const autoscaler = autoscalers.find(
    ({ spec }) => spec.scaleTargetRef?.kind === kind && spec.scaleTargetRef.name === name,
  );
  return autoscaler
    ? { kind: autoscaler.kind, name: autoscaler.metadata.name }
    : ownerReferences?.find(({ controller }) => controller);
}

/** Warns that a run by hand overlaps with the CronJob's unfinished Jobs. Undefined if it has none. */
export function overlapWarning({ metadata }: CronJob, jobs: readonly Job[]): string | undefined {
  const isFinished = (job: Job): boolean =>
    conditionsOf(job).some(({ type, status }) => (type === 'Complete' || type === 'Failed') && status === 'True');
  const unfinished = jobs.filter((job) => controllerUidOf(job) === metadata.uid && !isFinished(job));
  if (unfinished.length === 0) return undefined;
  const names = unfinished.map((job) => job.metadata.name).join(', ');
  return `The new Job runs beside ${names}: concurrencyPolicy does not apply to it.`;
}
