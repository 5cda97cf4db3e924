/**
 * Chooses the word for a workload's rollout, and lists its revisions like `kubectl rollout history`.
 */
import { toJsonNumber } from '@flotilla/base/exact-json';
import type {
  ControllerRevision,
  DaemonSet,
  Deployment,
  PodTemplateSpec,
  ReplicaSet,
  StatefulSet,
} from '@flotilla/api';
import { countReplicas, judgeRollout } from '@flotilla/api/explanations';
import { type Health, assessHealth } from './health.ts';
import { controllerUidOf } from './holdings.ts';
import { isKind } from './kinds.ts';

export type RollingWorkload = Deployment | StatefulSet | DaemonSet;
export const rollingKinds = ['Deployment', 'StatefulSet', 'DaemonSet'] as const;
export const changeCause = 'kubernetes.io/change-cause';

export interface Revision {
  readonly number: number | bigint;
  readonly template: PodTemplateSpec;
  readonly source: ReplicaSet | ControllerRevision;
}

/** Returns the workload's revisions from its ReplicaSets or ControllerRevisions, newest first. */
export function listRevisions(
  { metadata }: RollingWorkload,
  sources: readonly Revision['source'][],
): readonly Revision[] {
  const own = sources.filter((source) => controllerUidOf(source) === metadata.uid);
  return own.map(revisionOf).sort((one, other) => Number(BigInt(other.number) - BigInt(one.number)));
}

function revisionOf(source: Revision['source']): Revision {
  if (!('spec' in source)) {
    const { metadata, spec } = (source.data as { spec: { template: PodTemplateSpec } }).spec.template;
    return { source, number: source.revision ?? 0, template: { metadata, spec } };
  }
  const { metadata, spec } = source.spec.template ?? {};
  const { 'pod-template-hash': _, ...labels } = metadata?.labels ?? {};
  const text = source.metadata.annotations?.['deployment.kubernetes.io/revision'] ?? '';
  const number = /^\d+$/.test(text) ? toJsonNumber(BigInt(text)) : 0;
  return { source, number, template: { metadata: { ...metadata, labels }, spec } };
}

export const isPaused = (workload: RollingWorkload): boolean =>
  isKind(workload, 'Deployment') && workload.spec.paused === true;

export function assessRollout(workload: RollingWorkload): Health {
  const { wanted, total, updated, available } = countReplicas(workload);
  const why = `${updated} of ${wanted} replicas updated, ${available} available${total > updated ? `, ${total - updated} old` : ''}`;
  if (isPaused(workload)) return { tone: 'done', word: 'Paused', why };
  if (assessHealth(workload).tone === 'bad') return { tone: 'bad', word: 'Stalled', why };
  const isComplete = judgeRollout(workload).state === 'ready';
  return isComplete ? { tone: 'good', word: 'Complete', why } : { tone: 'waiting', word: 'In progress', why };
}
