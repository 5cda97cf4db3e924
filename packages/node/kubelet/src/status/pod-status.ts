/**
 * Computes the status that the kubelet reports for a pod. The computation is pure, and does not touch conditions that
 * other components own.
 */
import {
  findCondition,
  isFinished,
  mayRestartAll,
  timestamp,
  type ContainerStatus,
  type Pod,
  type PodCondition,
  type PodStatus,
  type ResourceRequirements,
  qosClassOf,
} from '@flotilla/api';
import { containerStatuses, type StatusSources, withoutWaiting } from './container-statuses.ts';
import { computePodPhase, type PodPhase } from './phase.ts';
import { readySandbox, type PodView } from '../pod/pod-view.ts';
import { isSidecar } from '../pod/pod-spec.ts';
import { currentRound } from '../pod/restart-rounds.ts';
import type { PodFailure } from '../pod/pod-events.ts';
import { type PauseCondition, runHooks } from '../docker/hooks.ts';

/** A pod's state, as its worker sees it. */
export interface PodProgress {
  readonly pod: Pod;
  readonly view: PodView;
  readonly terminating: boolean;
  /** The reason why the kubelet has rejected or killed the pod, or undefined if it has not. */
  readonly failure: PodFailure | undefined;
}

export interface ResizeCondition {
  readonly type: 'PodResizePending' | 'PodResizeInProgress';
  readonly reason?: string;
  readonly message?: string;
}

export interface PodStatusInput extends PodProgress, StatusSources {
  readonly hostAddresses: readonly string[];
  readonly nowMs: number;
  readonly resize: ResizeCondition | undefined;
  /** The current requests and limits of the whole pod. */
  readonly size?: ResourceRequirements | undefined;
  readonly pause?: PauseCondition | undefined;
}

export function computePodStatus(input: PodStatusInput): PodStatus {
  const { pod, view, hostAddresses, size, nowMs } = input;
  const old = pod.status ?? {};
  const isRunning = view.containers.some(({ state }) => state === 'CONTAINER_RUNNING');
  const current = {
    init: containerStatuses(pod.spec.initContainers ?? [], input, 'init'),
    main: containerStatuses(pod.spec.containers, input, 'main'),
  };
  const { init, main } = input.terminating && !isRunning ? finalStatuses(current, old) : current;
  const ephemeral = containerStatuses(pod.spec.ephemeralContainers ?? [], input, 'ephemeral');
  const verdict = verdictOf(input, current, { isRunning });
  // A final phase frees the pod's resources and lets controllers replace it, so it waits for the last container.
  const isPremature = isRunning && isFinished({ ...pod, status: verdict });
  const { phase = 'Pending', reason, message } = isPremature ? old : verdict;
  const sandbox = readySandbox(view);
  const podIPs = sandbox?.addresses.map((ip) => ({ ip })) ?? old.podIPs ?? [];
  // As in Kubernetes, a pod that was rejected has no container statuses, so kubectl shows its reason and not `ContainerCreating`.
  const wasRejected = phase === 'Failed' && old.containerStatuses === undefined && view.sandboxes.length === 0;
  const status: PodStatus = {
    observedGeneration: pod.metadata.generation,
    phase,
    reason,
    message,
    hostIP: hostAddresses[0],
    hostIPs: hostAddresses.map((ip) => ({ ip })),
    ...(podIPs[0] && { podIP: podIPs[0].ip, podIPs }),
    startTime: old.startTime ?? timestamp(nowMs),
    qosClass: old.qosClass ?? qosClassOf(pod.spec),
    ...(size && !wasRejected && { resources: size, ...(size.requests && { allocatedResources: size.requests }) }),
    ...(init.length > 0 && !wasRejected && { initContainerStatuses: init }),
    ...(!wasRejected && { containerStatuses: main }),
    ...(ephemeral.length > 0 && { ephemeralContainerStatuses: ephemeral }),
  };
  // A pod that is deleted before all its containers have started fails, but keeps the conditions of a pending pod.
  const isCutShort =
    !input.failure && !isFinished(pod) && computePodPhase({ pod, terminating: false, ...current }) === 'Pending';
  return {
    ...status,
    conditions: conditionsOf(input, {
      phase: isCutShort ? 'Pending' : verdict.phase,
      ...current,
      sandboxReady: sandbox !== undefined,
    }),
  };
}

type Statuses = Pick<Findings, 'init' | 'main'>;

/** Ends the wait of the containers whose turn had come. Those behind an unfinished init container keep waiting. */
function finalStatuses({ init, main }: Statuses, old: PodStatus): Statuses {
  const hasRun = ({ containerID }: ContainerStatus): boolean => containerID !== undefined;
  const isInitialized = init.length === 0 || old.initContainerStatuses?.at(-1)?.ready === true || main.some(hasRun);
  const lastDue = Math.max(0, init.findLastIndex(hasRun));
  return {
    init: init.map((one, index) => (index <= lastDue ? withoutWaiting(one) : one)),
    main: isInitialized ? main.map(withoutWaiting) : main,
  };
}

/** Returns the pod's phase, reason and message. They never change once the pod is Succeeded or Failed. */
function verdictOf(
  { pod, failure, terminating }: PodStatusInput,
  statuses: Statuses,
  { isRunning }: { readonly isRunning: boolean },
): { readonly phase: PodPhase; readonly reason?: string | undefined; readonly message?: string | undefined } {
  const { phase, reason, message } = pod.status ?? {};
  if (phase === 'Succeeded' || phase === 'Failed') return { phase, reason, message };
  if (failure) return { phase: 'Failed', reason: failure.reason, message: failure.message };
  return { phase: computePodPhase({ pod, terminating: terminating && !isRunning, ...statuses }) };
}

interface Findings {
  readonly phase: PodPhase;
  readonly init: readonly ContainerStatus[];
  readonly main: readonly ContainerStatus[];
  readonly sandboxReady: boolean;
}

function lackOfSandbox({ view }: PodStatusInput): Verdict {
  const message = view.sandboxes.length === 0 ? 'no pod sandbox exists' : 'pod sandbox is not ready';
  return { holds: false, reason: 'PodSandboxNotReady', message };
}

interface Verdict {
  readonly holds: boolean;
  readonly reason?: string;
  readonly message?: string;
}

const holds: Verdict = { holds: true };

function conditionsOf(input: PodStatusInput, findings: Findings): PodCondition[] {
  const { pod, nowMs, failure } = input;
  const containersReady = containersReadyOf(findings, pod);
  const verdicts: readonly (readonly [string, Verdict])[] = [
    ['PodReadyToStartContainers', findings.sandboxReady ? holds : lackOfSandbox(input)],
    ['Initialized', initializedOf(findings, pod)],
    ['Ready', containersReady.holds ? gatesOf(pod) : containersReady],
    ['ContainersReady', containersReady],
    ['PodScheduled', holds],
    ...(mayRestartAll(pod) ? [['AllContainersRestarting', allRestartingOf(input, findings)] as const] : []),
    ...(input.resize ? [[input.resize.type, { holds: true, ...input.resize }] as const] : []),
    ...(failure?.isDisruption ? [disruption(failure)] : []),
    ...runHooks.conditions(pod, input.view, input.isReadinessPending),
    ...(input.pause ? [input.pause] : []),
  ];
  return verdicts.map(([type, { holds: isTrue, reason, message }]) => {
    const status = isTrue ? 'True' : 'False';
    const old = pod.status?.conditions?.find((condition) => condition.type === type);
    const lastTransitionTime = old?.status === status ? old.lastTransitionTime : timestamp(nowMs);
    return { type, status, observedGeneration: pod.metadata.generation, lastTransitionTime, reason, message };
  });
}

function disruption({ message }: PodFailure): readonly [string, Verdict] {
  return ['DisruptionTarget', { holds: true, reason: 'TerminationByKubelet', message }];
}

function allRestartingOf({ pod, view, terminating }: PodStatusInput, { phase }: Findings): Verdict {
  if (phase === 'Succeeded') return { holds: false, reason: 'PodCompleted' };
  if (phase === 'Failed') return { holds: false, reason: 'PodFailed' };
  if (terminating || !currentRound(pod, view).isRestarting) return { holds: false };
  return { holds: true, reason: 'RestartAllContainersStarted', message: "a container's exit matched a restart rule" };
}

function initializedOf({ phase, init, main }: Findings, pod: Pod): Verdict {
  const sidecars = new Set((pod.spec.initContainers ?? []).filter(isSidecar).map(({ name }) => name));
  if (phase === 'Succeeded') return { holds: true, reason: 'PodCompleted' };
  if (findCondition(pod, 'Initialized')?.status === 'True') return holds;
  // As in Kubernetes, a regular container proves that the pod is initialized only while it is not waiting.
  if (main.some(({ state }) => state?.running || state?.terminated)) return holds;
  const missing = init.filter(({ name, state, started }) =>
    sidecars.has(name) ? started !== true : state?.terminated?.exitCode !== 0,
  );
  if (missing.length === 0) return holds;
  const names = missing.map(({ name }) => name).join(' ');
  return { holds: false, reason: 'ContainersNotInitialized', message: `containers with incomplete status: [${names}]` };
}

function containersReadyOf({ phase, init, main }: Findings, pod: Pod): Verdict {
  if (phase === 'Succeeded') return { holds: false, reason: 'PodCompleted' };
  if (phase === 'Failed') return { holds: false, reason: 'PodFailed' };
  const sidecars = new Set((pod.spec.initContainers ?? []).filter(isSidecar).map(({ name }) => name));
  const unready = [...init.filter(({ name }) => sidecars.has(name)), ...main].filter(({ ready }) => !ready);
  if (unready.length === 0) return holds;
  const names = unready.map(({ name }) => name).join(' ');
  return { holds: false, reason: 'ContainersNotReady', message: `containers with unready status: [${names}]` };
}

/** Checks the pod's readiness gates: the conditions that other controllers must set to True before the pod is ready. */
function gatesOf(pod: Pod): Verdict {
  const conditions = new Map((pod.status?.conditions ?? []).map(({ type, status }) => [type, status]));
  const missing = (pod.spec.readinessGates ?? []).filter(
    ({ conditionType }) => conditions.get(conditionType) !== 'True',
  );
  if (missing.length === 0) return holds;
  const message = missing.map(
    ({ conditionType }) => `corresponding condition of pod readiness gate "${conditionType}" is not True.`,
  );
  return { holds: false, reason: 'ReadinessGatesNotReady', message: message.join(' ') };
}
