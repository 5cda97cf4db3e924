/** Implements `flotilla compose pause` and `unpause`. */
import {
  type Pod,
  dockerOptionsOf,
  encodeDockerOptions,
  findCondition,
  isPaused,
  pausedCondition,
  pods,
} from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { OperatingError, allEnded, blankControlCharacters, unlessAborted } from '@flotilla/base';
import { type FollowedState, followState, readState } from '../../project/cluster/project-state.ts';
import { isDryRun } from '../session/dry-run.ts';
import { runningPods } from './exec.ts';
import { chosenServices } from '../session/selection.ts';
import { type Session, reportService } from '../session/session.ts';

interface PauseChange {
  readonly paused: boolean;
  readonly followed: FollowedState;
}

const containerIdOf = ({ status }: Pod) => status?.containerStatuses?.[0]?.containerID;

/** As in Docker, a service that is in the wanted state already is an error, but the others are still changed. */
export async function setServicesPaused(session: Session, { paused }: Pick<PauseChange, 'paused'>): Promise<void> {
  if ((await readState(session)).size === 0) return;
  const followed = await followState(session, session.group);
  async function change(name: string): Promise<void> {
    const running = runningPods(followed.current().get(name));
    if (running.length === 0) return;
    // This includes the pods in the wanted state, whose node may not have acted on an earlier command yet.
    if (!isDryRun(session)) await allEnded(running.map((pod) => setPodPaused(session, pod, { paused, followed })));
    if (running.every((pod) => isPaused(pod) === paused))
      throw new OperatingError('COMPOSE_FAILED', `service ${name} is ${paused ? 'already' : 'not'} paused`);
    reportService(session, name, paused ? 'Paused' : 'Unpaused');
  }
  await allEnded(chosenServices(session).map(change));
}

/**
 * Pauses or resumes a replica, and waits until its node has done so or the container has exited.
 * @throws OperatingError `COMPOSE_FAILED` if the node fails. A pause that fails or is interrupted is withdrawn.
 */
export async function setPodPaused(session: Session, pod: Pod, { paused, followed }: PauseChange): Promise<void> {
  const { name, uid } = pod.metadata;
  await requestPause(session, pod, paused ? containerIdOf(pod) : undefined);
  const answered = followed.until((state) => {
    const now = [...state.values()].flatMap(runningPods).find(({ metadata }) => metadata.uid === uid);
    if (!now || containerIdOf(now) !== containerIdOf(pod) || isPaused(now) === paused) return true;
    const message = findCondition(now, pausedCondition)?.message;
    if (message) throw new OperatingError('COMPOSE_FAILED', `pod ${name}: ${blankControlCharacters(message)}`);
    return false;
  });
  const hide = session.waits?.show(() => `node ${pod.spec.nodeName} has not ${paused ? 'paused' : 'resumed'} ${name}`);
  try {
    await unlessAborted(answered, session.signal).finally(hide);
  } catch (error) {
    if (paused) await requestPause(session, pod, undefined);
    throw error;
  }
}

async function requestPause({ api }: Session, pod: Pod, pausedContainer: string | undefined): Promise<void> {
  const body = { metadata: { annotations: encodeDockerOptions({ ...dockerOptionsOf(pod), pausedContainer }) } };
  await unlessNotFound(api.resource(pods).patch(pod.metadata, { type: 'application/merge-patch+json', body }));
}
