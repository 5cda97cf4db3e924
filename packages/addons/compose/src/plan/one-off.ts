/**
 * Handles a one-off container (`compose run`) after it has exited: its published ports are released and, with `--rm`,
 * its StackService is deleted.
 */
import { type Pod, isFinished } from '@flotilla/api';
import type { StackService } from '../stack-service/stack-service.ts';
import type { Census } from './replicas.ts';
import type { Subject } from './subject.ts';

/**
 * If the service is a one-off container that has exited, returns a copy without published ports. Otherwise returns
 * `subject` unchanged.
 */
export function withoutPortsOfEndedOneOff(subject: Subject, { completed, hasGivenUp }: Census): Subject {
  const hasEnded = subject.spec.oneOff !== undefined && (completed > 0 || hasGivenUp);
  return hasEnded ? { ...subject, spec: { ...subject.spec, ports: [] } } : subject;
}

/**
 * Returns the time at which the StackService of an exited one-off container should be deleted. Returns Infinity if it
 * has not exited or did not request removal.
 */
export function findRemovalMs({ metadata, spec, status }: StackService, pods: readonly Pod[]): number {
  const { removeAfterSeconds } = spec.oneOff ?? {};
  const hasEnded = (status?.phase === 'Completed' || status?.phase === 'Failed') && pods.every(isFinished);
  if (removeAfterSeconds === undefined || !hasEnded) return Infinity;
  const ends = pods.map((pod) => pod.status?.containerStatuses?.[0]?.state?.terminated?.finishedAt);
  const times = [metadata.creationTimestamp, ...ends].map((time) => Date.parse(time ?? '') || 0);
  return Math.max(...times) + removeAfterSeconds * 1000;
}
