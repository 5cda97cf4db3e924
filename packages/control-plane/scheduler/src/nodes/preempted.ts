/** The mark that distinguishes victims of preemption from other pods that are being deleted. */
import { type Pod, isTerminating } from '@flotilla/api';

export const preemptedCondition = {
  type: 'DisruptionTarget',
  status: 'True',
  reason: 'PreemptionByScheduler',
} as const;

export const saysPreempted = ({
  type,
  reason,
}: {
  readonly type: string;
  readonly reason?: string | undefined;
}): boolean => type === preemptedCondition.type && reason === preemptedCondition.reason;

/** Whether the pod is being deleted to make room for another. */
export const isPreempted = (pod: Pod): boolean =>
  isTerminating(pod) && (pod.status?.conditions ?? []).some(saysPreempted);
