/** The end of a one-off container: it gives up its published ports, and with `--rm` it is removed. */
import { type Pod, isFinished } from '@flotilla/api';
import type { StackService } from '../stack-service/stack-service.ts';
import type { Census } from './replicas.ts';
import type { Subject } from './subject.ts';

/** Returns the subject without published ports, if it is a one-off container that has ended. */
export function withoutPortsOfEndedOneOff(subject: Subject, { completed, hasGivenUp }: Census): Subject {
  const hasEnded = subject.spec.oneOff !== undefined && (completed > 0 || hasGivenUp);
  return hasEnded ? { ...subject, spec: { ...subject.spec, ports: [] } } : subject;
}

/** Returns the time at which the controller deletes the StackService, or Infinity. */
export function findRemovalMs({ metadata, spec, status }: StackService, pods: readonly Pod[]): number {
  const { removeAfterSeconds } = spec.oneOff ?? {};
  const hasEnded = (status?.phase === 'Completed' || status?.phase === 'Failed') && pods.every(isFinished);
  if (removeAfterSeconds === undefined || !hasEnded) return Infinity;
  const ends = pods.map((pod) => pod.status?.containerStatuses?.[0]?.state?.terminated?.finishedAt);
  const times = [metadata.creationTimestamp, ...ends].map((time) => Date.parse(time ?? '') || 0);
  return Math.max(...times) + removeAfterSeconds * 1000;
}
