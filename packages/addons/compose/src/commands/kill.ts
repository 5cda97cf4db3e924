/** Implements `flotilla compose kill`, which kills services or sends them a signal. */
import { isFinished, isPaused } from '@flotilla/api';
import { unlessAborted } from '@flotilla/base';
import { type ServiceState, followState, readState } from '../project/cluster/project-state.ts';
import { stopServices } from '../project/cluster/lifecycle.ts';
import { setPodPaused } from './container/pause.ts';
import { isDryRun } from './session/dry-run.ts';
import { runningPods, signalPod } from './container/exec.ts';
import { withPortsReleased } from './session/local-machine.ts';
import { chosenServices, findOrphanServices, isStopped, oneOffsIn } from './session/selection.ts';
import { type Session, reportService } from './session/session.ts';

export interface KillFlags {
  readonly signal: string;
  readonly removeOrphans?: boolean;
}

export async function kill(session: Session, flags: KillFlags): Promise<void> {
  const state = await readState(session);
  const orphans = flags.removeOrphans ? findOrphanServices(session.project, state) : [];
  const services = [...chosenServices(session), ...orphans];
  const names = [...services, ...oneOffsIn(state, services)];
  const isFatal = /^((SIG)?KILL|9)$/i.test(flags.signal);
  const isTarget = (service: ServiceState): boolean =>
    isFatal ? !isStopped(service) : runningPods(service).length > 0;
  const targets = [...state].filter(([name, service]) => names.includes(name) && isTarget(service));
  if (targets.length === 0) return session.report('No container to kill');
  const outcome = isFatal ? 'Killed' : `Sent ${flags.signal}`;
  if (isDryRun(session)) return targets.forEach(([name]) => reportService(session, name, outcome));
  const followed = await followState(session, session.group);

  async function killService(name: string, service: ServiceState): Promise<void> {
    if (isFatal && !staysEnded(service)) {
      await stopServices(session, [name], { followed, timeoutSeconds: 0, onProgress: () => undefined });
    } else {
      await Promise.all(runningPods(service).map((pod) => signalPod(session, pod, flags.signal)));
      // As in Docker, a signal resumes a paused replica, which could not handle it otherwise.
      for (const pod of runningPods(service).filter(isPaused))
        await setPodPaused(session, pod, { paused: false, followed });
      const { generation } = service.object.metadata;
      // After a fatal signal, wait until the service has stopped. Also stop waiting if the service's generation
      // changes, because another command may remove the service or start it again.
      if (isFatal)
        await followed.until(
          (now) => now.get(name)?.object.metadata.generation !== generation || isStopped(now.get(name)),
        );
    }
    reportService(session, name, outcome);
  }
  const killAll = () => Promise.all(targets.map(([name, service]) => killService(name, service)));
  await unlessAborted(withPortsReleased(session, followed, killAll), session.signal);
}

/**
 * Returns true if SIGKILL alone ends all of the service's replicas permanently, in which case they keep their exit
 * codes and logs. Other services must be stopped with a timeout of 0 instead, because their replicas would restart, and
 * Docker does not restart a killed container.
 */
function staysEnded(service: ServiceState): boolean {
  const { task, replicas = 1 } = service.object.spec;
  const running = runningPods(service).length;
  const hasOthers = service.pods.length < replicas || service.pods.filter((pod) => !isFinished(pod)).length > running;
  return task.restart?.condition === 'none' && running > 0 && !hasOthers;
}
