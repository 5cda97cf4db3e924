/** Decides whether an exited container is restarted. */
import type { Container, Pod } from '../object.ts';
import { dockerOptionsOf } from '../docker/options.ts';

/**
 * Returns true if an exited container should be restarted. The container's restart rules take precedence, then the
 * container's restart policy, then the pod's.
 * @param restartCount the number of restarts so far, which is compared with `DockerOptions.maxRestarts`. If
 *   omitted, that option grants no further restart.
 */
export function restartsAfter(pod: Pod, container: Container, exitCode: number, restartCount = Infinity): boolean {
  const { spec } = pod;
  const { maxRestarts = 0 } = dockerOptionsOf(pod);
  if (restartCount < maxRestarts && container.name === spec.containers[0]?.name) return true;
  const { restartPolicyRules = [], restartPolicy = spec.restartPolicy } = container;
  const isNamed = restartPolicyRules.some(({ exitCodes }) => {
    const isListed = exitCodes?.values?.includes(exitCode) === true;
    return exitCodes?.operator === 'In' ? isListed : !isListed;
  });
  return isNamed || (restartPolicy === 'OnFailure' ? exitCode !== 0 : restartPolicy !== 'Never');
}
