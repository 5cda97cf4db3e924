/** Defines the pod condition that distinguishes preemption victims from other terminating pods. */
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

/** Returns true if the pod is terminating because the scheduler preempted it. */
export const isPreempted = (pod: Pod): boolean =>
  isTerminating(pod) && (pod.status?.conditions ?? []).some(saysPreempted);
