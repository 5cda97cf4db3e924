/** Computes the phase of a pod from the states of its containers, by Kubernetes' rules. */
import { type ContainerStatus, type Pod, restartsAfter } from '@flotilla/api';
import { findContainer, isSidecar } from '../pod/pod-spec.ts';

export type PodPhase = 'Pending' | 'Running' | 'Succeeded' | 'Failed';

interface PhaseInput {
  readonly pod: Pod;
  readonly init: readonly ContainerStatus[];
  readonly main: readonly ContainerStatus[];
  /** True if the pod is being terminated, in which case no container will be restarted. */
  readonly terminating: boolean;
}

export function computePodPhase({ pod, init, main, terminating }: PhaseInput): PodPhase {
  const restarts = ({ name, state, restartCount }: ContainerStatus): boolean => {
    const container = findContainer(pod, name);
    return (
      container !== undefined &&
      state?.terminated !== undefined &&
      restartsAfter(pod, container, state.terminated.exitCode, restartCount)
    );
  };
  const sidecars = new Set((pod.spec.initContainers ?? []).filter(isSidecar).map(({ name }) => name));
  const oneShot = init.filter(({ name }) => !sidecars.has(name));
  const initFailed = oneShot.some(
    (status) => (status.state?.terminated?.exitCode ?? 0) !== 0 && (terminating || !restarts(status)),
  );
  const initialized =
    oneShot.every(({ state }) => state?.terminated?.exitCode === 0) && sidecarsStarted(init, sidecars);

  if (initFailed) return 'Failed';
  const ran = main.filter(({ state, lastState }) => state?.running || state?.terminated || lastState?.terminated);
  if (!initialized && ran.length === 0) return terminating ? 'Failed' : 'Pending';
  if (ran.length < main.length && !terminating) return 'Pending';
  if (main.some(({ state }) => state?.running)) return 'Running';
  const ended = main.map(({ state }) => state?.terminated?.exitCode);
  if (terminating) return ended.every((code) => code === 0) ? 'Succeeded' : 'Failed';
  if (ended.includes(undefined) || main.some(restarts)) return 'Running';
  return ended.every((code) => code === 0) ? 'Succeeded' : 'Failed';
}

function sidecarsStarted(init: readonly ContainerStatus[], sidecars: ReadonlySet<string>): boolean {
  return init.every(({ name, started }) => !sidecars.has(name) || started === true);
}
