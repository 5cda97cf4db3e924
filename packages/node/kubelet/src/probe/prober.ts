/**
 * The probes of one pod's containers. Each runs in a loop of its own from the container's start to its end; changes are
 * reported.
 *
 * A startup probe holds back the other two. A readiness probe that has never succeeded is tried more often than its
 * period for half a minute, so that a server that needs half a second is not unready for ten. A probe that counts
 * several successes keeps its period.
 */
import type { Container, Pod, Probe } from '@flotilla/api';
import { sleep, type Clock } from '@flotilla/base';
import type { NodeRuntime, RuntimeService } from '@flotilla/cri';
import type { TargetChecks } from '../pod/chosen-targets.ts';
import { runProbeAction } from './check.ts';

export interface ProbedContainer {
  readonly pod?: Pod | undefined;
  readonly container: Container;
  readonly containerId: string;
  readonly podAddress: string;
}

export interface Prober {
  /** Starts probing a container. Idempotent. */
  watch(probed: ProbedContainer): void;
  /** Stops probing all containers except these. */
  keep(containerIds: ReadonlySet<string>): void;
  healthOf(containerId: string): ContainerHealth;
  isReady(containerId: string): boolean;
  /** Probe results so far, summed over the restarts of each container. */
  counts(): readonly ProbeCount[];
  /** Resolves when no probe runs any more. */
  close(): Promise<void>;
}

export interface ProberOptions extends ProbeListener {
  readonly runtime: RuntimeService;
  readonly dial: NodeRuntime['dial'];
  readonly targets?: TargetChecks | undefined;
  readonly clock: Clock;
}

export interface ProbeListener {
  /** A container's health or readiness changed. */
  changed(): void;
  /** A probe failed. Called at most once per period. */
  failed(container: Container, kind: ProbeKind, message: string): void;
  /** A probe succeeded with a warning, e.g. on a redirect that it did not follow. */
  warned(container: Container, kind: ProbeKind, message: string): void;
}

/** A probe whose failure restarts the container. */
export type FatalProbe = 'Liveness' | 'Startup';

export interface ContainerHealth {
  /** The startup probe, if any, has succeeded. */
  readonly started: boolean;
  /** The probe that has reached its failure threshold. */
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
  failure: FatalProbe | undefined;
  /** Without a readiness probe a container is ready from its start on. */
  readonly readyOnceStarted: boolean;
  readonly controller: AbortController;
}

/**
 * A container that was never ready is probed with growing pauses, up to this one, or up to its own period if that is
 * shorter.
 */
const eagerMaxMs = 500;
const eagerMinMs = 50;
/** A command costs more than a connection. */
const eagerExecMinMs = 250;
const eagerForMs = 30_000;

export function createProber({ runtime, dial, targets, clock, changed, failed, warned }: ProberOptions): Prober {
  const states = new Map<string, ProbeState>();
  const loops = new Set<Promise<void>>();
  const counts = new Map<string, ProbeCount>();
  const count = (tried: Omit<ProbeCount, 'count'>): void => {
    const key = `${tried.container} ${tried.kind} ${tried.result}`;
    counts.set(key, { ...tried, count: (counts.get(key)?.count ?? 0) + 1 });
  };

  const loop = async (
    kind: ProbeKind,
    probe: Probe,
    at: ProbedContainer & { readonly state: ProbeState },
  ): Promise<void> => {
    const { pod, container, containerId, podAddress, state } = at;
    const { signal } = state.controller;
    const { periodSeconds = 10, timeoutSeconds = 1, successThreshold = 1, failureThreshold = 3 } = probe;
    await sleep(clock, (probe.initialDelaySeconds ?? 0) * 1000, signal);
    let successes = 0;
    let failures = 0;
    let eagerMs = probe.exec ? eagerExecMinMs : eagerMinMs;
    let eagerUntilMs = kind === 'Readiness' && successThreshold === 1 ? clock.monotonicMs() + eagerForMs : -Infinity;
    // The first readiness failures are not reported: a container needs a moment to start serving.
    let toldAtMs = kind === 'Readiness' ? clock.monotonicMs() : -Infinity;
    while (!signal.aborted) {
      const timeoutMs = timeoutSeconds * 1000;
      const target = { runtime, dial, targets, clock, pod, container, containerId, podAddress, timeoutMs, signal };
      const result = await runProbeAction(probe, target);
      if (signal.aborted) return;
      count({ container: container.name, kind, result: result.success ? 'successful' : 'failed' });
      successes = result.success ? successes + 1 : 0;
      failures = result.success ? 0 : failures + 1;
      // A failure is reported once a period, not for every early try.
      if (!result.success && clock.monotonicMs() - toldAtMs >= periodSeconds * 1000) {
        toldAtMs = clock.monotonicMs();
        failed(container, kind, result.message);
      }
      if (result.success && result.warning !== undefined) warned(container, kind, result.warning);
      if (result.success) eagerUntilMs = -Infinity;
      const verdict = successes >= successThreshold ? true : failures >= failureThreshold ? false : undefined;
      if (verdict !== undefined && judge(state, kind, verdict)) changed();
      if (kind === 'Startup' && (state.started || state.failure !== undefined)) return;
      if (kind === 'Liveness' && state.failure !== undefined) return;
      const waitMs = periodSeconds * 1000;
      await sleep(clock, clock.monotonicMs() < eagerUntilMs ? Math.min(eagerMs, waitMs) : waitMs, signal);
      eagerMs = Math.min(eagerMaxMs, eagerMs * 2);
    }
  };

  const run = async (probed: ProbedContainer, state: ProbeState): Promise<void> => {
    const { startupProbe, livenessProbe, readinessProbe } = probed.container;
    const at = { ...probed, state };
    if (startupProbe) await loop('Startup', startupProbe, at);
    if (!state.started || state.controller.signal.aborted) return;
    await Promise.all([
      livenessProbe && loop('Liveness', livenessProbe, at),
      readinessProbe && loop('Readiness', readinessProbe, at),
    ]);
  };

  return {
    watch(probed) {
      const { container, containerId } = probed;
      if (states.has(containerId)) return;
      const state: ProbeState = {
        started: !container.startupProbe,
        ready: !container.startupProbe && !container.readinessProbe,
        failure: undefined,
        readyOnceStarted: !container.readinessProbe,
        controller: new AbortController(),
      };
      states.set(containerId, state);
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
    healthOf: (id) => states.get(id) ?? { started: false, failure: undefined },
    isReady: (id) => states.get(id)?.ready ?? false,
    counts: () => [...counts.values()],
    async close() {
      for (const state of states.values()) state.controller.abort();
      states.clear();
      await Promise.all(loops);
    },
  };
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
