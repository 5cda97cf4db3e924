/** Handles a service that has exited: its published ports are released, and that of `compose run --rm` is deleted. */
import { type Pod, isFinished } from '@flotilla/api';
import type { StackService } from '../stack-service/stack-service.ts';
import type { Census } from './replicas.ts';
import type { Subject } from './subject.ts';

/** Removes the published ports of a Compose service whose replicas have all exited permanently. Swarm keeps them. */
export function withoutPortsIfExited(subject: Subject, census: Census): Subject {
  const { completed, hasGivenUp, desired = Infinity, replicas, leaving } = census;
  const isIdle = leaving.length === 0 && replicas.every(({ pod }) => isFinished(pod));
  const hasEnded = subject.spec.oneOff
    ? completed > 0 || hasGivenUp
    : subject.spec.task.retention && isIdle && (hasGivenUp || (completed > 0 && completed >= desired));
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
