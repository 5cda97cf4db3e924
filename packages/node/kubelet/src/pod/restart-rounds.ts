/**
 * Tracks the restart rule `RestartAllContainers`. A round is one run of a pod's init and regular containers, and ends
 * when one of them exits with a code that matches such a rule. Each container's round is stored in the runtime, so a
 * restart of all containers continues after a restart of the kubelet.
 */
import { type Pod, matchingRestartAction, mayRestartAll } from '@flotilla/api';
import type { ContainerView, PodView } from './pod-view.ts';

export interface RestartRound {
  /** The round to which newly started containers belong. The first round is 0. */
  readonly round: number;
  /** The IDs of the containers of earlier rounds. They must stop and run again, whatever their restart policy. */
  readonly superseded: ReadonlySet<string>;
  /** True from the end of a round until the first container of the next round exists. */
  readonly isRestarting: boolean;
}

const onlyRound: RestartRound = { round: 0, superseded: new Set(), isRestarting: false };

const roundOf = ({ createdFrom }: ContainerView): number => createdFrom?.round ?? 0;

export function currentRound(pod: Pod, view: PodView): RestartRound {
  if (!mayRestartAll(pod)) return onlyRound;
  const { initContainers = [], containers } = pod.spec;
  const specs = new Map([...initContainers, ...containers].map((container) => [container.name, container]));
  const attempts = view.containers.filter(({ name }) => specs.has(name));
  const newest = Math.max(0, ...attempts.map(roundOf));
  const isRestarting = attempts.some((attempt) => {
    const container = specs.get(attempt.name);
    if (!container || roundOf(attempt) < newest || attempt.state !== 'CONTAINER_EXITED') return false;
    return matchingRestartAction(container, attempt.exitCode) === 'RestartAllContainers';
  });
  const round = isRestarting ? newest + 1 : newest;
  const superseded = new Set(attempts.filter((attempt) => roundOf(attempt) < round).map(({ id }) => id));
  return { round, superseded, isRestarting };
}
