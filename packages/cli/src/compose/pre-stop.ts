/**
 * Runs `pre_stop` hooks as Docker Compose does: without a time limit, and before the service is told to stop. A node
 * would end the hook with the grace period, and stop the service even if the hook had failed.
 */
import type { Pod } from '@flotilla/api';
import { OperatingError, allEnded, errorMessageOf } from '@flotilla/base';
import type { ServiceState } from '@flotilla/compose/project';
import { blankControlCharacters } from '../terminal/text-table.ts';
import { runInPod, runningPods } from './exec.ts';
import { type Session, reportService } from './session.ts';

/**
 * Runs the service's hook in each running replica, and returns the pods in which it has succeeded. If a replica can't
 * be reached, its node is left to run the hook.
 * @throws OperatingError `COMPOSE_FAILED` if the hook fails
 */
export async function runPreStop(session: Session, name: string, service: ServiceState): Promise<readonly Pod[]> {
  // The session's own signal is already aborted when `up` stops its services after Ctrl-C.
  const { signal } = session.group;
  const hooked: Pod[] = [];
  async function runIn(pod: Pod): Promise<void> {
    const command = pod.spec.containers[0]?.lifecycle?.preStop?.exec?.command;
    if (!command) return;
    reportService(session, name, 'Running pre_stop');
    const outcome = await runInPod({ ...session, signal }, { pod, command }).catch(errorMessageOf);
    signal.throwIfAborted();
    if (outcome === 0) return void hooked.push(pod);
    if (typeof outcome === 'string')
      return session.report(
        `warning: pre_stop of service ${name} is left to its node: ${blankControlCharacters(outcome)}`,
      );
    const remedy = `\`compose kill ${name}\` ends it without the hook`;
    throw new OperatingError(
      'COMPOSE_FAILED',
      `pre_stop of service ${name} exited with code ${outcome}, so the service was not stopped; ${remedy}`,
    );
  }
  await allEnded(runningPods(service).map(runIn));
  return hooked;
}
