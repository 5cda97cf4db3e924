/** Builds the warnings that the dashboard shows before the user confirms an action, such as a drain or a deletion. */
import type { CronJob, Job, KubeObject, Pod, autoscalingV2 } from '@flotilla/api';
import { hasJobEnded } from '@flotilla/api/explanations';
import { controllerUidOf, occupiesNode } from './holdings.ts';
import { objectKeyOf, qualifiedKindName } from './kinds.ts';

/** Returns true if a drain evicts the pod. A drain skips static pods and DaemonSet pods. */
export function isEvictedByDrain({ metadata: { annotations, ownerReferences } }: Pod): boolean {
  return (
    annotations?.['kubernetes.io/config.mirror'] === undefined &&
    !ownerReferences?.some(({ kind, controller }) => controller && kind === 'DaemonSet')
  );
}

/**
 * Returns warnings about the pods on a node for which `kubectl drain` would require `--force` or
 * `--delete-emptydir-data`.
 */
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

const final = 'This cannot be undone.';

/**
 * The warning for each kind whose deletion is especially destructive. To delete an object of such a kind, the user must
 * type its name.
 */
const graveLosses = new Map([
  ['Namespace', `Everything in it is deleted too. ${final}`],
  ['CustomResourceDefinition', `All objects of this kind are deleted too. ${final}`],
  [
    'PersistentVolumeClaim',
    'Once no pod uses it, its data goes too, unless the reclaim policy of its volume is Retain.',
  ],
  ['PersistentVolume', 'Once no claim is bound to it, its data goes too, unless its reclaim policy is Retain.'],
  ['Node', `Its pods are deleted too, regardless of disruption budgets. ${final}`],
]);

/**
 * Returns a text about the side effects of deleting the object. `isGrave` is true if the user must type the object's
 * name to confirm.
 */
export function deletionWarning(object: KubeObject): { readonly text: string; readonly isGrave: boolean } {
  const loss = graveLosses.get(qualifiedKindName(object));
  const usual = controllerUidOf(object)
    ? 'Its controller may create a replacement.'
    : 'The objects that it owns are deleted too.';
  return { text: loss ?? `${usual} ${final}`, isGrave: loss !== undefined };
}

/**
 * Returns the HorizontalPodAutoscaler that targets the object or, if there is none, the object's controller. Either may
 * revert a manual change of the replica count.
 */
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

/**
 * Returns a warning that a manual run of the CronJob will overlap with its unfinished Jobs, or undefined if it has no
 * unfinished Jobs.
 */
export function overlapWarning({ metadata }: CronJob, jobs: readonly Job[]): string | undefined {
  const unfinished = jobs.filter((job) => controllerUidOf(job) === metadata.uid && !hasJobEnded(job));
  if (unfinished.length === 0) return undefined;
  const names = unfinished.map((job) => job.metadata.name).join(', ');
  return `The new Job will overlap with ${names}: concurrencyPolicy does not apply to it.`;
}
