/** Follows the starts and exits of a project's containers. */
import type { Pod } from '@flotilla/api';
import { type FollowedState, type ProjectState } from '../../project/cluster/project-state.ts';
import { listReplicasOf } from '../../project/cluster/replicas.ts';

/** One run of a replica's program. */
export interface Run {
  readonly key: string;
  readonly service: string;
  readonly replicaName: string;
  /** The replica's number, starting at 1. */
  readonly number: number;
  readonly pod: Pod;
  /** Undefined while the program runs. */
  readonly exitCode: number | undefined;
}

/** The exit code of SIGKILL, which is assumed for a container whose pod was deleted before it reported an exit. */
export const killedCode = 137;

/** Returns the latest run of each pod, by an ID that changes with each restart. */
export function listRuns(state: ProjectState): Map<string, Run> {
  const runs = new Map<string, Run>();
  for (const [key, { object, pods }] of state) {
    const replicas = listReplicasOf({ object, pods });
    for (const pod of pods) {
      const replica = replicas.find((one) => one.pod === pod) ?? listReplicasOf({ object, pods: [pod] })[0];
      const replicaName = replica?.name ?? pod.metadata.name;
      const { state: now, lastState, restartCount } = pod.status?.containerStatuses?.[0] ?? {};
      const exitCode = now?.running ? undefined : (now?.terminated ?? lastState?.terminated)?.exitCode;
      const run = {
        key,
        service: object.spec.oneOff?.service ?? key,
        replicaName,
        number: replica?.number ?? 1,
        pod,
        exitCode,
      };
      if (now?.running || exitCode !== undefined) runs.set(`${pod.metadata.uid}/${restartCount}`, run);
    }
  }
  return runs;
}

/** Returns the runs that have exited between two states, and then, in order, the starts and exits of new runs. */
function compareRuns(before: ReadonlyMap<string, Run>, after: ReadonlyMap<string, Run>): readonly Run[] {
  const exits = [...before].flatMap(([id, run]) => {
    const next = [...after.values()].find(({ pod }) => pod.metadata.uid === run.pod.metadata.uid);
    const last = next?.pod.status?.containerStatuses?.[0]?.lastState?.terminated;
    const exitCode = after.has(id) ? next?.exitCode : (last?.exitCode ?? killedCode);
    return run.exitCode === undefined && exitCode !== undefined ? { ...run, pod: next?.pod ?? run.pod, exitCode } : [];
  });
  const added = [...after].flatMap(([id, run]) => {
    if (before.has(id)) return [];
    return run.exitCode === undefined ? run : [{ ...run, exitCode: undefined }, run];
  });
  return [...exits, ...added];
}

/** Calls `onChange` whenever a container starts or exits from now on, until it returns true. */
export function followRuns(followed: FollowedState, onChange: (run: Run) => boolean | void): Promise<void> {
  let before = listRuns(followed.current());
  const finalCodes = new Map<string | undefined, number>();
  const stopListening = followed.onPodDeleted(({ metadata, status }) =>
    finalCodes.set(metadata.uid, status?.containerStatuses?.[0]?.state?.terminated?.exitCode ?? killedCode),
  );
  return followed
    .until((state) => {
      const after = listRuns(state);
      // The pods of a removed service leave the state at once, but their programs run until the pods are deleted.
      const listed = new Set([...state.values()].flatMap(({ pods }) => pods.map(({ metadata }) => metadata.uid)));
      for (const [id, run] of before) {
        const { uid } = run.pod.metadata;
        if (run.exitCode === undefined && !listed.has(uid)) after.set(id, { ...run, exitCode: finalCodes.get(uid) });
      }
      finalCodes.clear();
      const changes = compareRuns(before, after);
      before = after;
      return changes.some(onChange);
    })
    .finally(stopListening);
}

/** Resolves to the exit code of the program that a pod of the followed state is running now. */
export async function awaitExitCode(followed: FollowedState, { metadata }: Pod): Promise<number> {
  let code = killedCode;
  await followRuns(followed, ({ pod, exitCode }) => {
    code = exitCode ?? code;
    return pod.metadata.uid === metadata.uid && exitCode !== undefined;
  });
  return code;
}
