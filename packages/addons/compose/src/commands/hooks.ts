/**
 * Runs the hooks that, as in Docker Compose, belong to the command. Each `pre_start` hook has a container of its own,
 * and runs only if no replica of the service is running, so not at a restart. A `pre_stop` hook has no time limit: a
 * node would end it with the grace period, and stop the service even if the hook had failed.
 */
import { randomBytes } from 'node:crypto';
import { type Pod, isPaused } from '@flotilla/api';
import {
  OperatingError,
  allEnded,
  blankControlCharacters,
  errorMessageOf,
  shellWord,
  unlessAborted,
} from '@flotilla/base';
import type { StackService } from '../index.ts';
import { type FollowedState, type ServiceState, readState } from '../project/cluster/project-state.ts';
import { type Project, inDependencyOrder, requireService } from '../project/loader/project.ts';
import { type RestartOptions, removeServices, restartServices } from '../project/cluster/lifecycle.ts';
import { applyProject } from '../project/cluster/apply.ts';
import { findFinalExitCode } from '../project/cluster/progress.ts';
import { oneOffKey, toOneOff, withPreStartHook } from '../project/translation/one-off.ts';
import { findProtectedClaims } from '../project/translation/keep-id.ts';
import { translate } from '../project/translation/translate.ts';
import { runInPod, runningPods } from './container/exec.ts';
import { withStoredDigest } from './images/pushed-images.ts';
import { logs } from './logs.ts';
import { type Session, awaitServices, reportService } from './session/session.ts';

/** Returns the services that have `pre_start` hooks or depend on such a service, each after its dependencies. */
export function findServicesBehindHooks(project: Project): readonly string[] {
  const found: string[] = [];
  for (const [name, { pre_start: hooks = [], depends_on: dependencies = {} }] of inDependencyOrder(project))
    if (hooks.length > 0 || found.some((other) => other in dependencies)) found.push(name);
  return found;
}

/**
 * Starts stopped or exited services in the given order, and returns their stored StackServices.
 * @throws OperatingError `COMPOSE_FAILED` if a hook fails; its service and the later ones are then not started
 */
export async function startAfterHooks(
  session: Session,
  names: readonly string[],
  followed: FollowedState,
  options?: RestartOptions,
): Promise<ReadonlyMap<string, StackService>> {
  const stored = [];
  for (const name of names) {
    for (const index of requireService(session.project, name).pre_start?.keys() ?? [])
      await runPreStart(session, { name, index }, followed);
    stored.push(
      ...(await restartServices(session, new Map([...followed.current()].filter(([key]) => key === name)), options)),
    );
  }
  return new Map(stored);
}

async function runPreStart(
  session: Session,
  { name, index }: { readonly name: string; readonly index: number },
  followed: FollowedState,
): Promise<void> {
  const { project: original, isLocal, node } = session;
  const warn = (message: string): void => session.report(`warning: ${message}`);
  const uid = isLocal ? process.getuid?.() : undefined;
  const project = withPreStartHook(withStoredDigest(original, name, followed.current()), name, index);
  const protectedClaims = findProtectedClaims(project, { original, name, uid, warn });
  const translation = translate(project, { sharesFiles: isLocal, node });
  const container = `${name}-pre-start-${randomBytes(4).toString('hex')}`;
  const key = oneOffKey(container);
  const options = {
    name: container,
    tty: false,
    isDetached: true,
    isRemoved: true,
    usesAliases: false,
    isHook: true,
    protectedClaims,
  };
  const services = new Map([[key, toOneOff(translation.services.get(name) as StackService, options)]]);
  const unforced = { imageIds: new Map(), recreates: true, forced: [], renewsVolumes: false };
  reportService(session, name, `Running pre_start[${index}]`);
  const stored = await applyProject(session, { ...translation, services }, { ...unforced, project });
  const goal = { written: stored.get(key) as StackService, until: 'started' } as const;
  await followed.until((state) => state.has(key));
  try {
    await awaitServices(session, new Map([[key, goal]]), { followed, toleratesExits: true });
    const ended = followed.until((state) => !state.has(key) || findFinalExitCode(state.get(key), goal) !== undefined);
    await unlessAborted(ended, session.signal);
    // The watch of the pods, which have the exit code, may lag behind that of the services.
    const code = findFinalExitCode((await readState(session)).get(key), goal);
    await logs({ ...session, services: [key], print: session.report }, { logPrefix: false });
    if (code === 0) return;
    const outcome = code === undefined ? 'was removed' : `exited with code ${code}`;
    throw new OperatingError('COMPOSE_FAILED', `pre_start[${index}] of service ${name} ${outcome}`);
  } finally {
    await removeServices(session, [key], { followed, onProgress: () => undefined });
  }
}

/**
 * Runs the service's `pre_stop` hook in each running replica, and returns the pods in which it has succeeded. If a
 * replica is paused or can't be reached, its node is left to run the hook.
 * @throws OperatingError `COMPOSE_FAILED` if the hook fails
 */
export async function runPreStop(session: Session, name: string, service: ServiceState): Promise<readonly Pod[]> {
  // The session's own signal is already aborted when `up` stops its services after Ctrl-C.
  const { signal } = session.group;
  const hooked: Pod[] = [];
  async function runIn(pod: Pod): Promise<void> {
    const command = pod.spec.containers[0]?.lifecycle?.preStop?.exec?.command;
    if (!command || isPaused(pod)) return;
    reportService(session, name, 'Running pre_stop');
    const outcome = await runInPod({ ...session, signal }, { pod, command }).catch(errorMessageOf);
    signal.throwIfAborted();
    if (outcome === 0) return void hooked.push(pod);
    if (typeof outcome === 'string')
      return session.report(
        `warning: pre_stop of service ${name} is left to its node: ${blankControlCharacters(outcome)}`,
      );
    const remedy = `\`compose kill ${shellWord(name)}\` ends it without the hook`;
    throw new OperatingError(
      'COMPOSE_FAILED',
      `pre_stop of service ${name} exited with code ${outcome}, so the service was not stopped; ${remedy}`,
    );
  }
  await allEnded(runningPods(service).map(runIn));
  return hooked;
}
