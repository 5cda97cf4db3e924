/**
 * Runs the probes of one pod's containers, and reports changes in their results. Each probe runs in its own loop for as
 * long as its container runs.
 *
 * Liveness and readiness probes start only after the startup probe has succeeded. A readiness probe that has never
 * succeeded runs more often than its period for the first 30 seconds, so that a server that starts in half a second
 * does not stay unready for ten. A probe with a `successThreshold` above 1 always keeps its period.
 */
import { type Container, type Pod, type Probe, findCondition, probeFailure } from '@flotilla/api';
import { type Clock, type NextRound, repeat, sleep } from '@flotilla/base';
import type { NodeRuntime, RuntimeService } from '@flotilla/cri';
import type { TargetChecks } from '../pod/chosen-targets.ts';
import { findContainerStatus } from '../pod/pod-spec.ts';
import type { PodFreezer } from '../volume/pod-freezer.ts';
import { type CheckResult, runProbeAction } from './check.ts';
import { runHooks } from '../docker/hooks.ts';

export interface ProbedContainer {
  readonly pod?: Pod | undefined;
  readonly container: Container;
  readonly containerId: string;
  readonly podAddress: string;
}

export interface Prober {
  /** Starts probing a container. Idempotent. */
  watch(probed: ProbedContainer): void;
  /** Stops probing all containers except those with the given IDs. */
  keep(containerIds: ReadonlySet<string>): void;
  /** Stops the liveness and startup probes for good, because the pod terminates. Readiness probes go on. */
  endFatalProbes(): void;
  healthOf(containerId: string): ContainerHealth;
  isReady(containerId: string): boolean;
  /** Returns true until the readiness probe of a started container has succeeded, or has run `failureThreshold` times. */
  isReadinessPending(containerId: string): boolean;
  /** Returns the number of probe results so far, summed over the restarts of each container. */
  counts(): readonly ProbeCount[];
  /** Stops all probes, and resolves when none is running anymore. */
  close(): Promise<void>;
}

export interface ProberOptions extends ProbeListener {
  readonly runtime: RuntimeService;
  readonly dial: NodeRuntime['dial'];
  readonly targets?: TargetChecks | undefined;
  readonly freezer?: Pick<PodFreezer, 'shield'>;
  readonly clock: Clock;
}

export interface ProbeListener {
  /** Called when a container's health or readiness has changed. */
  changed(): void;
  /** Called when a probe has failed or could not run, but at most once per probe period. */
  failed(container: Container, message: string): void;
  /** Called when a probe has succeeded with a warning, e.g. about a redirect that it did not follow. */
  warned(container: Container, kind: ProbeKind, message: string): void;
}

/** The kinds of probe whose failure restarts the container. */
export type FatalProbe = 'Liveness' | 'Startup';

export interface ContainerHealth {
  /** True if the startup probe has succeeded, or if the container has none. */
  readonly started: boolean;
  /** The kind of probe that has reached its failure threshold, or undefined if none has. */
  readonly failure: FatalProbe | undefined;
}

export type ProbeKind = FatalProbe | 'Readiness';

export interface ProbeCount {
  readonly container: string;
  readonly kind: ProbeKind;
  readonly result: 'successful' | 'failed';
  readonly count: number;
}

interface ProbeState {
  started: boolean;
  ready: boolean;
  isReadinessPending: boolean;
  failure: FatalProbe | undefined;
  /** True if the container has no readiness probe, and so becomes ready as soon as it has started. */
  readonly readyOnceStarted: boolean;
  readonly controller: AbortController;
}

/**
 * A container that has never been ready is probed at intervals that double from `eagerMinMs` up to this maximum, or up
 * to the probe's period if that is shorter.
 */
const eagerMaxMs = 500;
const eagerMinMs = 50;
/**
 * The initial interval of an exec readiness probe, while a new container is probed more often than `periodSeconds`. It
 * is longer than for other probes, because running a command is more expensive than opening a connection.
 */
const eagerExecMinMs = 250;
const eagerForMs = 30_000;
const neverFrozen: Pick<PodFreezer, 'shield'> = { shield: (_, probe) => probe() };

export function createProber({ changed, failed, warned, ...options }: ProberOptions): Prober {
  const { clock, freezer = neverFrozen } = options;
  const states = new Map<string, ProbeState>();
  let isTerminating = false;
  const loops = new Set<Promise<void>>();
  const counts = new Map<string, ProbeCount>();

  const loop = async (
    kind: ProbeKind,
    probe: Probe,
    at: ProbedContainer & { readonly state: ProbeState },
  ): Promise<void> => {
    const { pod, container, containerId, podAddress, state } = at;
    const { signal } = state.controller;
    const { periodSeconds = 10, timeoutSeconds = 1, successThreshold = 1, failureThreshold = 3 } = probe;
    const wasReady = kind === 'Readiness' && state.ready;
    if (!wasReady) await sleep(clock, (probe.initialDelaySeconds ?? 0) * 1000, signal);
    let successes = 0;
    let failures = 0;
    let eagerMs = probe.exec ? eagerExecMinMs : eagerMinMs;
    let eagerUntilMs =
      kind === 'Readiness' && successThreshold === 1 && !wasReady ? clock.monotonicMs() + eagerForMs : -Infinity;
    // Readiness failures during the first period are not reported, because a container needs a moment to start serving.
    let toldAtMs = kind === 'Readiness' ? clock.monotonicMs() : -Infinity;
    const isWanted = (): boolean => !signal.aborted && (kind === 'Readiness' || !isTerminating);
    const periodMs = periodSeconds * 1000;
    let runs = 0;
    const round = async (): Promise<NextRound> => {
      if (!isWanted()) return 'stop';
      runs++;
      const target = { ...options, pod, container, containerId, podAddress, timeoutMs: timeoutSeconds * 1000, signal };
      const result = await freezer.shield(containerId, () => runProbeAction(probe, target));
      if (!isWanted()) return 'stop';
      if (kind === 'Readiness' && state.isReadinessPending && (result.success || runs >= failureThreshold)) {
        state.isReadinessPending = false;
        if (!result.success && pod && runHooks.reportsFailedReadiness(pod)) changed();
      }
      const isIgnored = isInconclusive(result, pod);
      // Report a failure at most once per period, even though a new container's readiness probe runs more often.
      if (!result.success && clock.monotonicMs() - toldAtMs >= periodMs) {
        toldAtMs = clock.monotonicMs();
        failed(container, probeFailure.describe(kind, { isIgnored, output: result.message }));
      }
      if (isIgnored) return undefined;
      addCount(counts, { container: container.name, kind, result: result.success ? 'successful' : 'failed' });
      successes = result.success ? successes + 1 : 0;
      failures = result.success ? 0 : failures + 1;
      if (result.success && result.warning !== undefined) warned(container, kind, result.warning);
      if (result.success) eagerUntilMs = -Infinity;
      const verdict = successes >= successThreshold ? true : failures >= failureThreshold ? false : undefined;
      if (verdict !== undefined && judge(state, kind, verdict)) changed();
      if (kind === 'Startup' && (state.started || state.failure !== undefined)) return 'stop';
      if (kind === 'Liveness' && state.failure !== undefined) return 'stop';
      const delayMs = clock.monotonicMs() < eagerUntilMs ? Math.min(eagerMs, periodMs) : periodMs;
      eagerMs = Math.min(eagerMaxMs, eagerMs * 2);
      return { delayMs };
    };
    await repeat(round, { clock, signal, periodMs });
  };

  const run = async (probed: ProbedContainer, state: ProbeState): Promise<void> => {
    const { startupProbe, livenessProbe, readinessProbe } = probed.container;
    const at = { ...probed, state };
    if (startupProbe && !state.started) await loop('Startup', startupProbe, at);
    if (!state.started || state.controller.signal.aborted) return;
    await Promise.all([
      livenessProbe && loop('Liveness', livenessProbe, at),
      readinessProbe && loop('Readiness', readinessProbe, at),
    ]);
  };

  return {
    watch(probed) {
      if (states.has(probed.containerId)) return;
      const state = initialState(probed);
      states.set(probed.containerId, state);
      const running = run(probed, state);
      loops.add(running);
      void running.finally(() => loops.delete(running));
    },
    keep(containerIds) {
      for (const [id, state] of states) {
        if (containerIds.has(id)) continue;
        state.controller.abort();
        states.delete(id);
      }
    },
    endFatalProbes: () => void (isTerminating = true),
    healthOf: (id) => states.get(id) ?? { started: false, failure: undefined },
    isReady: (id) => states.get(id)?.ready ?? false,
    isReadinessPending: (id) => isReadinessPending(states.get(id)),
    counts: () => [...counts.values()],
    async close() {
      for (const state of states.values()) state.controller.abort();
      states.clear();
      await Promise.all(loops);
    },
  };
}

const isReadinessPending = (state?: ProbeState): boolean => !state || (state.started && state.isReadinessPending);

function addCount(counts: Map<string, ProbeCount>, tried: Omit<ProbeCount, 'count'>): void {
  const key = `${tried.container} ${tried.kind} ${tried.result}`;
  counts.set(key, { ...tried, count: (counts.get(key)?.count ?? 0) + 1 });
}

/** A container that an earlier kubelet has probed keeps its results, so that a restart of the kubelet drops no traffic. */
function initialState({ pod, container, containerId }: ProbedContainer): ProbeState {
  const status = pod && findContainerStatus(pod, container.name);
  const known = status?.containerID?.endsWith(`://${containerId}`) ? status : undefined;
  const started = !container.startupProbe || known?.started === true;
  const wasReady = known?.ready === true && findCondition(pod, 'Ready')?.status === 'True';
  const readyOnceStarted = !container.readinessProbe;
  const ready = started && (readyOnceStarted || wasReady);
  return {
    started,
    ready,
    isReadinessPending: !ready,
    failure: undefined,
    readyOnceStarted,
    controller: new AbortController(),
  };
}

/** True for a probe that could not run, and so counts neither way. */
function isInconclusive(result: CheckResult, pod: Pod | undefined): boolean {
  return !result.success && result.isError === true && !(pod && runHooks.countsProbeErrors(pod));
}

/** Applies a probe's verdict to the container's state. Returns true if the state has changed. */
function judge(state: ProbeState, kind: ProbeKind, success: boolean): boolean {
  const before = { ...state };
  if (kind === 'Readiness') state.ready = success;
  else if (!success) state.failure = kind;
  else if (kind === 'Startup') {
    state.started = true;
    state.ready ||= state.readyOnceStarted;
  }
  return before.ready !== state.ready || before.failure !== state.failure || before.started !== state.started;
}
