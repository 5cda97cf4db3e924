/** Implements `flotilla compose events` and `wait`. */
import { dockerOptionsOf } from '@flotilla/api';
import {
  type NextRound,
  OperatingError,
  blankControlCharacters,
  jsonText,
  repeat,
  systemClock,
  unlessAborted,
} from '@flotilla/base';
import { followState, readState } from '../project/cluster/project-state.ts';
import { type Run, followRuns, listRuns } from './container/runs.ts';
import { down } from './down.ts';
import { parseTimeFlag } from './logs.ts';
import type { RegistryImages } from './images/registry.ts';
import { type Session, enableAddon } from './session/session.ts';

const isChosen = ({ services }: Session, { service }: Run): boolean =>
  services.length === 0 || services.includes(service);

export interface EventsFlags {
  readonly json?: boolean;
  readonly until?: string;
}

export async function events(session: Session, flags: EventsFlags): Promise<void> {
  const endMs = flags.until === undefined ? Infinity : parseTimeFlag('--until', flags.until);
  await enableAddon(session);
  const followed = await followState(session, session.group);
  session.group.run('events', () =>
    followRuns(followed, (run) => (isChosen(session, run) ? session.print(formatEvent(run, flags)) : undefined)),
  );
  const round = (): NextRound => {
    const leftMs = endMs - systemClock.wallMs();
    return leftMs > 0 ? { delayMs: Math.min(60_000, leftMs) } : 'stop';
  };
  await repeat(round, { clock: systemClock, signal: session.signal, periodMs: 60_000 });
}

function formatEvent({ service, replicaName: name, pod, exitCode }: Run, { json }: EventsFlags): string {
  const [time, id] = [
    new Date(systemClock.wallMs()).toISOString(),
    dockerOptionsOf(pod).replica?.id ?? pod.metadata.name,
  ];
  const action = exitCode === undefined ? 'start' : 'die';
  const attributes = {
    image: pod.spec.containers[0]?.image,
    name,
    ...(action === 'die' && { exitCode: String(exitCode) }),
  };
  if (json) return jsonText({ action, attributes, id, service, time, type: 'container' });
  const details = Object.entries(attributes).map((pair) => pair.join('='));
  return blankControlCharacters(`${time} container ${action} ${id} (${details.join(', ')})`);
}

/**
 * Waits until the running containers of the services have exited, and returns the last exit code that is not 0. If all
 * have exited before, it returns their code, so that `up -d && wait` works however short the program is.
 * @throws OperatingError `COMPOSE_NOT_UP` if the services have no containers
 */
export async function wait(
  session: Session,
  flags: { readonly downProject?: boolean },
  images: RegistryImages,
): Promise<number> {
  const followed = (await readState(session)).size > 0 ? await followState(session, session.group) : undefined;
  const runs = [...listRuns(followed?.current() ?? new Map()).values()].filter((run) => isChosen(session, run));
  if (!followed || runs.length === 0)
    throw new OperatingError('COMPOSE_NOT_UP', 'there is no container to wait for: see `compose ps -a`');
  const running = new Set(runs.flatMap(({ pod, exitCode }) => (exitCode === undefined ? pod.metadata.name : [])));
  let code = 0;
  function recordExit({ replicaName, exitCode }: Run): void {
    session.print(`container "${replicaName}" exited with status code ${exitCode}`);
    code = exitCode || code;
  }
  if (running.size === 0) runs.forEach(recordExit);
  else {
    const exited = followRuns(followed, (run) => {
      if (running.delete(run.pod.metadata.name)) recordExit(run);
      return running.size === 0;
    });
    await unlessAborted(exited, session.signal);
  }
  if (flags.downProject) await down({ ...session, services: [] }, { removeOrphans: true }, images);
  return code;
}
