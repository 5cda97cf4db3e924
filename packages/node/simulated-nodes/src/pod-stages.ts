/**
 * Pure functions that compute the next status of a simulated pod, and when it is reached. They use kwok's annotations
 * and labels, so that manifests written for kwok behave the same here:
 *
 * - A bound pod becomes Running and ready immediately, or after `pod-ready.stage.kwok.x-k8s.io/delay`.
 * - A pod of a Job succeeds after a second. Any pod with `pod-complete.stage.kwok.x-k8s.io/delay` succeeds after that
 *   delay.
 * - A pod with the label `pod-container-running-failed.stage.kwok.x-k8s.io: "true"` fails instead. The annotations
 *   `delay`, `exit-code`, `reason` and `message` with that same prefix describe the failure.
 * - A deleted pod is removed immediately, or after `pod-delete.stage.kwok.x-k8s.io/delay`.
 * - A pod with `podFaultAnnotation` shows that fault until the annotation is removed.
 * - A status that someone else has written stays if one of its containers is not ready.
 *
 * If a stage has both `delay` and `jitter-delay`, its delay is chosen at random between the two.
 */
import {
  type Container,
  type ContainerStatus,
  type Pod,
  type PodCondition,
  type PodStatus,
  controllerOf,
  isFinished,
  isReady,
  podFaultAnnotation,
  podFaults,
  timestamp,
} from '@flotilla/api';
import { durationMs } from '@flotilla/base';

const failedStage = 'pod-container-running-failed.stage.kwok.x-k8s.io';

type Fault = (typeof podFaults)[number];
export type Stage = 'ready' | 'complete' | 'failed' | 'delete' | Fault;

const isFault = (stage: string | undefined): stage is Fault => podFaults.some((fault) => fault === stage);
const faultMessage = (fault: Fault): string => `simulated fault: ${fault}`;

/** Returns the fault that the pod's status shows. */
function shownFault({ status }: Pod): Fault | undefined {
  const message = status?.conditions?.find(({ type }) => type === 'ContainersReady')?.message;
  return message ? podFaults.find((fault) => message === faultMessage(fault)) : undefined;
}

/** Returns the next lifecycle stage of a pod that is bound to a node, or undefined if its status will not change. */
export function nextStage(pod: Pod): Stage | undefined {
  const { deletionTimestamp, deletionGracePeriodSeconds, finalizers = [], labels } = pod.metadata;
  if (deletionTimestamp !== undefined) {
    // A deleted pod with finalizers must reach a terminal phase first, because the controller that owns the finalizer
    // waits for that.
    if (finalizers.length > 0 && !isFinished(pod)) return 'failed';
    // A pod with a grace period of 0 has already been terminated on its node, and is only waiting for its finalizers.
    return deletionGracePeriodSeconds === 0 ? undefined : 'delete';
  }
  if (isFinished(pod)) return undefined;
  const [fault, shown] = [pod.metadata.annotations?.[podFaultAnnotation], shownFault(pod)];
  if (fault === 'crash' && pod.spec.restartPolicy === 'Never') return 'failed';
  if (isFault(fault)) return fault === shown ? undefined : fault;
  if (shown) return 'ready';
  // The node controller changes only the Ready condition, so its pods recover with their node.
  if (!isReady(pod)) return pod.status?.containerStatuses?.some(({ ready }) => !ready) ? undefined : 'ready';
  if (labels?.[failedStage] === 'true') return 'failed';
  const ends = controllerOf(pod)?.kind === 'Job' || delayText(pod, 'complete') !== undefined;
  return ends ? 'complete' : undefined;
}

/** Returns the delay before a pod enters the stage, in milliseconds. `random` must return a number in [0, 1). */
export function stageDelayMs(pod: Pod, stage: Stage, random: () => number): number {
  const least = durationMs(delayText(pod, stage) ?? '') ?? (stage === 'complete' ? 1000 : 0);
  const most = durationMs(pod.metadata.annotations?.[`${stageName(stage)}/jitter-delay`] ?? '');
  return most === undefined || most <= least ? least : least + random() * (most - least);
}

function stageName(stage: Stage): string {
  return stage === 'failed' ? failedStage : `pod-${stage}.stage.kwok.x-k8s.io`;
}

function delayText({ metadata }: Pod, stage: Stage): string | undefined {
  return metadata.annotations?.[`${stageName(stage)}/delay`];
}

export interface StageContext {
  readonly hostIP: string;
  /** The IP to assign to the pod if it does not have one yet. */
  readonly podIP: string;
  readonly nowMs: number;
}

const phases = {
  ready: 'Running',
  complete: 'Succeeded',
  failed: 'Failed',
  crash: 'Running',
  unready: 'Running',
  'image-pull': 'Pending',
} as const;

/** Returns the status that the pod has once it has entered the stage. */
export function statusAfter(
  pod: Pod,
  stage: Exclude<Stage, 'delete'>,
  { hostIP, podIP, nowMs }: StageContext,
): PodStatus {
  const now = timestamp(nowMs);
  const known = pod.status ?? {};
  const isRunning = stage === 'ready';
  const address = pod.spec.hostNetwork === true ? hostIP : (known.podIP ?? podIP);
  const unready = isFault(stage)
    ? { reason: 'ContainersNotReady', message: faultMessage(stage) }
    : { reason: stage === 'complete' ? 'PodCompleted' : 'PodFailed' };
  const condition = (type: 'Initialized' | 'Ready' | 'ContainersReady'): PodCondition => {
    const status = isRunning || type === 'Initialized' ? 'True' : 'False';
    const old = known.conditions?.find((one) => one.type === type);
    const lastTransitionTime = old?.status === status ? old.lastTransitionTime : now;
    return {
      type,
      status,
      lastTransitionTime,
      ...(status === 'False' && unready),
    };
  };
  const own = [condition('Initialized'), condition('Ready'), condition('ContainersReady')];
  const others = (known.conditions ?? []).filter(({ type }) => !own.some((one) => one.type === type));
  return {
    ...known,
    phase: phases[stage],
    hostIP,
    hostIPs: [{ ip: hostIP }],
    podIP: address,
    podIPs: [{ ip: address }],
    startTime: known.startTime ?? now,
    conditions: [...others, ...own],
    ...(pod.spec.initContainers && {
      initContainerStatuses: pod.spec.initContainers.map((container) =>
        initContainerStatus(pod, container, stage, now),
      ),
    }),
    containerStatuses: pod.spec.containers.map((container) => containerStatus(pod, container, stage, now)),
  };
}

/** An init container succeeds at once, except that a sidecar runs for as long as its pod. */
function initContainerStatus(pod: Pod, container: Container, stage: Stage, now: string): ContainerStatus {
  if (container.restartPolicy === 'Always')
    return containerStatus(pod, container, stage === 'ready' || isFault(stage) ? 'ready' : 'complete', now);
  return { ...containerStatus(pod, container, 'complete', pod.status?.startTime ?? now), ready: true };
}

function containerStatus(
  pod: Pod,
  { name, image = '' }: Container,
  stage: Exclude<Stage, 'delete'>,
  now: string,
): ContainerStatus {
  const hasName = (one: ContainerStatus): boolean => one.name === name;
  const known = pod.status?.containerStatuses?.find(hasName) ?? pod.status?.initContainerStatuses?.find(hasName);
  const startedAt = known?.state?.running?.startedAt ?? now;
  const common = { name, image, imageID: '', restartCount: known?.restartCount ?? 0 };
  if (stage === 'ready' || stage === 'unready') {
    const lastState = known?.lastState;
    const running = { ready: stage === 'ready', started: true, state: { running: { startedAt } } };
    return { ...common, ...running, ...(lastState && { lastState }) };
  }
  const waiting = (reason: string, message: string) => ({
    ...common,
    ready: false,
    started: false,
    state: { waiting: { reason, message } },
  });
  if (stage === 'image-pull') return waiting('ImagePullBackOff', `Back-off pulling image "${image}"`);
  const { annotations = {} } = pod.metadata;
  const failure = {
    exitCode: Number(annotations[`${failedStage}/exit-code`] ?? 1),
    reason: annotations[`${failedStage}/reason`] ?? 'Error',
    message: annotations[`${failedStage}/message`],
  };
  const outcome = stage === 'complete' ? { exitCode: 0, reason: 'Completed' } : failure;
  const state = { terminated: { ...outcome, startedAt, finishedAt: now } };
  if (stage !== 'crash') return { ...common, ready: false, started: false, state };
  const backOff = waiting('CrashLoopBackOff', `back-off 10s restarting failed container=${name}`);
  return { ...backOff, restartCount: common.restartCount + 1, lastState: state };
}
