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
  if (matchingRestartAction(container, exitCode) !== undefined) return true;
  const { restartPolicy = spec.restartPolicy } = container;
  return restartPolicy === 'OnFailure' ? exitCode !== 0 : restartPolicy !== 'Never';
}

/** Returns the action of the container's first restart rule that matches the exit code. */
export function matchingRestartAction({ restartPolicyRules }: Container, exitCode: number): string | undefined {
  return restartPolicyRules?.find(({ exitCodes }) => {
    const isListed = exitCodes?.values?.includes(exitCode) === true;
    return exitCodes?.operator === 'In' ? isListed : !isListed;
  })?.action;
}

/** Returns true if a restart rule can restart all init and regular containers, even those that have completed. */
export function mayRestartAll({ spec }: Pod): boolean {
  const hasRule = ({ restartPolicyRules = [] }: Container): boolean =>
    restartPolicyRules.some(({ action }) => action === 'RestartAllContainers');
  return spec.containers.some(hasRule) || (spec.initContainers ?? []).some(hasRule);
}
