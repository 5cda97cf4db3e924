/** Defines what a compose command knows about its project and cluster, and waits for services. */
import { type ApiClientOptions, waitForControllers } from '@flotilla/api-client';
import {
  OperatingError,
  type TaskGroup,
  type WaitMonitor,
  blankControlCharacters,
  shellWord,
  systemClock,
  unlessAborted,
} from '@flotilla/base';
import { enableCompose } from '../../controller/installation.ts';
import { type FollowedState, type Site } from '../../project/cluster/project-state.ts';
import {
  type Goal,
  listOptionalFailures,
  assessDependencies,
  assessServiceProgress,
} from '../../project/cluster/progress.ts';
import { type Project } from '../../project/loader/project.ts';
import { oneOffNameOf } from '../../project/translation/one-off.ts';
import { type Invocation } from './load.ts';

export interface Session extends Invocation, Site {
  /** True if an empty API server stands in for the shared cluster, which is not running. */
  readonly isStandIn?: boolean;
  /** Passes SIGINT, SIGTERM and SIGHUP to `receive` instead of aborting the command, until the result is called. */
  forwardSignals?(receive: (name: NodeJS.Signals) => void): () => void;
  readonly project: Project;
  readonly access: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
  /** True for a local cluster of `flotilla up`, whose nodes can access this machine's files. */
  readonly isLocal: boolean;
  /** The name of this machine's node, if the machine was set up with `flotilla init` or `join`. */
  readonly node: string | undefined;
  readonly waits?: (WaitMonitor & { cancelTimeout(): void }) | undefined;
  /** True if images that are built on this machine are available to the cluster's nodes without a registry. */
  readonly sharesImages: boolean;
  /** The task group for background work such as watches. It stays open until the command ends, even after Ctrl-C. */
  readonly group: TaskGroup;
}

/**
 * Enables the compose add-on and waits until it has started. The wait fails only if the cluster stops making progress.
 */
export function enableAddon(context: Pick<Session, 'api' | 'signal' | 'waits'>): Promise<void> {
  const missing = 'the compose add-on has not started: see `flotilla status`';
  return waitForControllers({ ...context, clock: systemClock }, missing, (signal) =>
    enableCompose(context.api, signal, systemClock, Infinity),
  );
}

/**
 * Prints a progress line about a service or a one-off container.
 * @param name the name of a service, or the key of a one-off container
 */
export function reportService({ report }: Invocation, name: string, text: string): void {
  const container = oneOffNameOf(name);
  report(` ${container === undefined ? `Service ${name}` : `Container ${container}`}  ${blankControlCharacters(text)}`);
}

interface WaitOptions {
  readonly followed: FollowedState;
  readonly signal?: AbortSignal;
  /** If true, a service that has started and then failed is reported but does not make the wait fail. */
  readonly toleratesExits?: boolean;
}

/**
 * Waits until every service has reached its goal, such as started or healthy, and prints the services' progress.
 * @throws OperatingError `COMPOSE_FAILED` as soon as a service fails, or when `signal` is aborted
 */
export async function awaitServices(
  session: Session,
  goals: ReadonlyMap<string, Goal>,
  { followed, signal = session.signal, toleratesExits }: WaitOptions,
): Promise<void> {
  const pending = new Map(goals);
  const reported = new Map<string, string>();
  const settled = followed.until((state) => {
    if (signal.aborted) return true;
    for (const [name, goal] of pending) {
      const { outcome, text, isBlocked } =
        assessDependencies(state, name, goals) ?? assessServiceProgress(state, name, goal);
      if (text !== (reported.get(name) ?? '')) reportService(session, name, text);
      reported.set(name, text);
      if (isBlocked) throw new OperatingError('COMPOSE_FAILED', `service ${name} could not start`);
      if (outcome === 'done')
        for (const why of listOptionalFailures(state, goal))
          session.report(`warning: service ${name}: optional ${blankControlCharacters(why)}`);
      const isTolerated = toleratesExits && state.get(name)?.object.status?.phase === 'Failed';
      if (outcome === 'done' || (outcome === 'failed' && isTolerated)) pending.delete(name);
      else if (outcome === 'failed')
        throw new OperatingError(
          'COMPOSE_FAILED',
          `service ${name} failed; \`compose logs ${shellWord(name)}\` shows its output`,
        );
    }
    return pending.size === 0;
  });
  const describe = (name: string): string => `${name} (${blankControlCharacters(reported.get(name) || 'not started')})`;
  const hide = session.waits?.show(
    () => `these services are not ready: ${[...pending.keys()].map(describe).join(', ')}`,
  );
  await unlessAborted(settled, signal)
    .catch((error: unknown) => {
      if (!signal.aborted) throw error;
    })
    .finally(hide);
  if (pending.size > 0)
    throw new OperatingError('COMPOSE_FAILED', `timed out waiting for ${[...pending.keys()].join(', ')}`);
}
