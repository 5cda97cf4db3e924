/** When a pod is finished, and when its containers restart. */
import type { Container, Pod } from '../object.ts';
import { dockerAnnotations } from './docker-annotations.ts';

/** Whether the pod has finished. It will never run again. */
export function isFinished({ status }: Pick<Pod, 'status'>): boolean {
  return status?.phase === 'Succeeded' || status?.phase === 'Failed';
}

/**
 * Whether an exited container is restarted. Precedence: its restart rules, its restart policy, the pod's policy.
 * @param restartCount its restarts so far, which count against `dockerAnnotations.maxRestarts`. Default: none is left.
 */
export function restartsAfter(pod: Pod, container: Container, exitCode: number, restartCount = Infinity): boolean {
  const { metadata, spec } = pod;
  const maxRestarts = Number(metadata.annotations?.[dockerAnnotations.maxRestarts]);
  if (restartCount < maxRestarts && container.name === spec.containers[0]?.name) return true;
  const { restartPolicyRules = [], restartPolicy = spec.restartPolicy } = container;
  const isNamed = restartPolicyRules.some(({ exitCodes }) => {
    const isListed = exitCodes?.values?.includes(exitCode) === true;
    return exitCodes?.operator === 'In' ? isListed : !isListed;
  });
  return isNamed || (restartPolicy === 'OnFailure' ? exitCode !== 0 : restartPolicy !== 'Never');
}
