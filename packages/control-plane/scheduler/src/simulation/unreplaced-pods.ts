/**
 * Decides which pods get no replacement on another node after their node is lost. The rules follow the taint eviction
 * controller, before a person has declared the machine off.
 */
import {
  type KubeObject,
  type Pod,
  type PodSpec,
  controllerOf,
  persistentVolumeClaims,
  persistentVolumes,
  replicaSets,
  replicationControllers,
  singleWriterModeOf,
  tolerates,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type ClusterSnapshot, objectsOf } from '../explain/snapshot.ts';

/** Returns why a pod of a lost node is not replaced elsewhere, or undefined if it is. */
export type ExplainUnreplaced = (pod: Pod) => string | undefined;

interface Templated extends KubeObject {
  readonly spec?: { readonly template?: { readonly spec?: PodSpec } };
}

const unreachable = { key: 'node.kubernetes.io/unreachable', effect: 'NoExecute' } as const;
const untilOff = 'is replaced only after you declare the machine off.';

/** @param coming the pods that the simulation adds, as their templates define them */
export function createUnreplacedCheck(snapshot: ClusterSnapshot, coming: readonly Pod[]): ExplainUnreplaced {
  const pinned = new Set(coming.filter(({ spec }) => spec.nodeName).map(keyOf));
  const claims = new Map(objectsOf(snapshot, persistentVolumeClaims).map((claim) => [keyOf(claim), claim]));
  const volumes = new Map(objectsOf(snapshot, persistentVolumes).map((volume) => [volume.metadata.name, volume]));
  const hasPinningOwner = (pod: Pod): boolean => {
    const owner = controllerOf(pod);
    const type = [replicaSets, replicationControllers].find(({ kind }) => kind === owner?.kind);
    const found = type && snapshot.caches.get(type.plural)?.get(`${pod.metadata.namespace}/${owner?.name}`);
    return Boolean((found as Templated | undefined)?.spec?.template?.spec?.nodeName);
  };
  return (pod) => {
    const owner = controllerOf(pod);
    if (!owner) return 'No controller replaces it.';
    if (pinned.has(keyOf(pod)) || hasPinningOwner(pod)) return 'Its template sets nodeName.';
    if (owner.kind === 'StatefulSet') return `A StatefulSet's pod ${untilOff}`;
    if (singleWriterModeOf(pod, { claims, volumes }))
      return `A pod with a ReadWriteOnce or ReadWriteOncePod claim ${untilOff}`;
    const toleration = pod.spec.tolerations?.find((one) => tolerates([one], unreachable));
    return toleration && toleration.tolerationSeconds === undefined
      ? 'It tolerates an unreachable node without a time limit.'
      : undefined;
  };
}
