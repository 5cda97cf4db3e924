/** Decides when `flotilla compose up` in the foreground ends, and with which exit code. */
import { isTerminating } from '@flotilla/api';
import { type FollowedState, type ProjectState, type ServiceState } from '../project/cluster/project-state.ts';
import { type Goal, assessServiceProgress, findFinalExitCode } from '../project/cluster/progress.ts';
import { type Run, followRuns, killedCode, listRuns } from './container/runs.ts';
import type { Session } from './session/session.ts';

export interface ExitFlags {
  readonly abortOnContainerExit?: boolean;
  readonly abortOnContainerFailure?: boolean;
  readonly exitCodeFrom?: string;
  /** If true, no exit ends the command. */
  readonly watch?: boolean;
}

interface Exit {
  readonly name: string;
  readonly code: number;
  /** False if the service could not start. */
  readonly hasRun: boolean;
}

interface ExitOptions {
  readonly followed: FollowedState;
  readonly goals: ReadonlyMap<string, Goal>;
  readonly flags: ExitFlags;
  /** The services whose exits can abort the command. */
  readonly watched: readonly string[];
  /** The caller aborts this signal before it stops the services, so that those exits don't count. */
  readonly ending: AbortSignal;
}

export interface Exits {
  /** Returns true if an exit has aborted the command, or if all these services exited, or were stopped or removed. */
  isOver(state: ProjectState, names: readonly string[]): boolean;
  haveAllExited(names: readonly string[]): boolean;
  decideExitCode(): number;
}

/**
 * Reports the exits of replicas from now on. As in Docker Compose, every exit counts for the flags, also that of a
 * replica that restarts, whose service has other replicas, or that another command stops.
 */
export function followExits(session: Session, options: ExitOptions): Exits {
  const { followed, goals, flags, watched, ending } = options;
  const { abortOnContainerExit, abortOnContainerFailure, exitCodeFrom } = flags;
  /** The exits that neither this command nor a replacement has caused, oldest first. */
  const exits: Exit[] = [];
  const lastCodes = new Map<string, number | undefined>();
  /** This is remembered, because canceling a blocked start erases its failure from the state. */
  let hasUnstarted = false;
  const seen = new Set<string>();
  /** The service of each running pod, by the pod's UID. The state omits the pods of a removed service. */
  const running = new Map<string | undefined, string>();

  function track({ key, pod, exitCode }: Run): void {
    if (exitCode === undefined) running.set(pod.metadata.uid, key);
    else running.delete(pod.metadata.uid);
  }
  function isExpectedExit({ key, pod }: Run): boolean {
    const service = followed.current().get(key)?.object;
    const isLater = (service?.metadata.generation ?? 0) > (goals.get(key)?.written.metadata.generation ?? 0);
    if (!service || (service.spec.stopped && isLater)) return ending.aborted;
    return isTerminating(pod) || service.spec.stopped === true;
  }

  function record(exit: Exit, number = 1): void {
    exits.push(exit);
    if (exit.hasRun) session.print(`${exit.name}-${number} exited with code ${exit.code}`);
    if (exit.hasRun && !flags.watch && exits.find(aborts) === exit) session.report('Aborting on container exit');
  }
  /** Records the services that never ran, or that exited before their runs were followed. */
  function recordMissed(state: ProjectState): void {
    for (const exit of listFinalExits(state, goals)) {
      hasUnstarted ||= !exit.hasRun;
      if (exits.some(({ name }) => name === exit.name)) continue;
      const run = [...listRuns(state).values()].find(
        ({ key, exitCode }) => key === exit.name && exitCode === exit.code,
      );
      record(exit, run?.number);
    }
  }
  function aborts({ name, code }: Exit): boolean {
    if (name !== exitCodeFrom && !watched.includes(name)) return false;
    return abortOnContainerFailure ? code !== 0 : Boolean(abortOnContainerExit ?? exitCodeFrom);
  }
  const hasExited = (state: ProjectState, name: string): boolean =>
    listFinalExits(state, goals).some((exit) => exit.name === name);
  const isRemoved = (state: ProjectState, name: string): boolean =>
    seen.has(name) && !state.has(name) && ![...running.values()].includes(name);

  listRuns(followed.current()).forEach(track);
  session.group.run('exit codes', () =>
    followRuns(followed, (run) => {
      const { key, number, exitCode } = run;
      track(run);
      lastCodes.set(key, exitCode);
      if (exitCode !== undefined && goals.has(key) && !isExpectedExit(run))
        record({ name: key, code: exitCode, hasRun: true }, number);
    }),
  );
  return {
    isOver(state, names) {
      recordMissed(state);
      for (const name of state.keys()) seen.add(name);
      const hasEnded = (name: string) =>
        hasExited(state, name) || isStoppedSince(state.get(name), goals.get(name)) || isRemoved(state, name);
      return !flags.watch && (exits.some(aborts) || names.every(hasEnded));
    },
    haveAllExited: (names) => names.every((name) => hasExited(followed.current(), name)),
    decideExitCode() {
      const aborting = exits.find(aborts);
      if (exitCodeFrom === undefined) return aborting?.code ?? Number(hasUnstarted);
      const own = exits.find(({ name }) => name === exitCodeFrom);
      if (!own) return lastCodes.get(exitCodeFrom) ?? killedCode;
      // With `--abort-on-container-failure`, another replica may fail after the named service has succeeded.
      return (exits.findLast((exit) => exit === own || exit === aborting) ?? own).code;
    },
  };
}

function listFinalExits(state: ProjectState, goals: ReadonlyMap<string, Goal>): readonly Exit[] {
  return [...goals].flatMap(([name, goal]) => {
    const service = state.get(name);
    const code = findFinalExitCode(service, goal);
    if (!service || code === undefined) return [];
    return { name, code, hasRun: service.pods.length > 0 && !assessServiceProgress(state, name, goal).isBlocked };
  });
}

/** Returns true if another command has stopped the service since this command applied it, and its pods are gone. */
function isStoppedSince(service: ServiceState | undefined, goal: Goal | undefined): boolean {
  const { phase, observedGeneration = 0 } = service?.object.status ?? {};
  return (
    phase === 'Stopped' && service?.pods.length === 0 && observedGeneration > (goal?.written.metadata.generation ?? 0)
  );
}
