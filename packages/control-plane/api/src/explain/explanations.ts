/**
 * Says why a pod does not run, why another object fails, and why a deletion waits. The entry point of the rules that
 * `flotilla status`, `flotilla why` and the dashboard share, so this file and its imports also run in a browser.
 */
import { findCondition, isReady } from '../conditions.ts';
import type { ContainerStatus, Event, KubeObject, Node, Pod, Service } from '../object.ts';
import { podSummary } from '../pod/pod-summary.ts';
import { portsErrorCondition, servedCondition, serviceUrls } from '../urls.ts';

export {
  type BackendProblem,
  findServiceProblem,
  hasSelector,
  isBackendPort,
  isServing,
  resolveBackend,
  selectPods,
} from './backends.ts';
export { classifyRejection, listMissingObjects } from './rejections.ts';
export { missingRequest, probeFailure } from './status-messages.ts';
export { countReplicas, judgeRollout } from '../rollouts.ts';

export type Condition = Readonly<
  Partial<Record<'type' | 'status' | 'reason' | 'message' | 'lastTransitionTime', string | undefined>>
>;

/** The fields that are read in the same way for every kind. */
export interface Inspected extends KubeObject {
  readonly spec?: { readonly replicas?: number; readonly suspend?: boolean };
  readonly status?: {
    readonly conditions?: readonly Condition[];
    readonly phase?: string;
    readonly message?: string;
    readonly active?: unknown;
    readonly lastScheduleTime?: string;
    readonly lastSuccessfulTime?: string;
  };
}

/** Returns the message of an object's latest Warning Event that has one of the given reasons, and passes the filter. */
export type FindWarning = (
  object: Pick<KubeObject, 'metadata'>,
  reasons: RegExp,
  filter?: (event: Event) => boolean,
) => string | undefined;

/** The sources of an explanation other than the object's status. */
export interface Causes {
  readonly findWarning: FindWarning;
  /** The scheduler's reasons for holding pods back, by the pods' UIDs. Such pods have no `PodScheduled` condition. */
  readonly waits?: ReadonlyMap<string | undefined, string> | undefined;
}

export const podWarnings =
  /^(Unhealthy|Failed(Mount|AttachVolume|CreatePodSandBox|PostStartHook|PrepareDynamicResources))$/;
/** The values of `PodSummary.status` that occur in every normal start. */
export const startingStatus = /^(Pending|ContainerCreating|PodInitializing|Running|Init:\d+\/\d+)$/;

const badIfFalse = /^(Ready|Available|Established|NamesAccepted|Progressing|AbleToScale|ScalingActive)$/;
const badIfTrue = /(Failed|Failure|Error|Stalled|Blocked|Dangling|Unsupported|^NoPodsMatched)$/;
/** For every other condition of a node, the status True means a problem. */
const goodOnNode = /(?<!Not)(Ready|Healthy|Available)$/;
/** A controller that still fails has repeated its Event within this time. */
const longestRetryMs = 1_000_000;

export function indexWarnings(all: readonly Event[]): FindWarning {
  const byObject = new Map<string, Event[]>();
  for (const event of all.toSorted((a, b) => Date.parse(a.lastTimestamp ?? '') - Date.parse(b.lastTimestamp ?? ''))) {
    // The key includes the Event's namespace, so that a tenant can't explain the objects of another namespace.
    const key = `${event.metadata.namespace} ${event.involvedObject.uid}`;
    if (!byObject.get(key)?.push(event)) byObject.set(key, [event]);
  }
  return ({ metadata }, reasons, filter = () => true) =>
    byObject
      .get(`${metadata.namespace} ${metadata.uid}`)
      ?.findLast((event) => reasons.test(event.reason ?? '') && filter(event))?.message;
}

export function conditionsOf(object: KubeObject): readonly Condition[] {
  // The value is checked before use, because the status of a custom resource can have any shape.
  const conditions = (object as { status?: { conditions?: unknown } }).status?.conditions;
  return Array.isArray(conditions) ? (conditions as Condition[]).filter(Boolean) : [];
}

/** True if the pod waits for a node, and its status does not say why. */
export function isWaitingSilently(pod: Pod): boolean {
  const { spec, metadata } = pod;
  return !spec.nodeName && !metadata.deletionTimestamp && findCondition(pod, 'PodScheduled')?.message === undefined;
}

export function describeLastExit({ name, state, lastState }: ContainerStatus): string | undefined {
  const ended = state?.terminated ?? lastState?.terminated;
  return ended && `container ${name} last exited with code ${ended.exitCode}${ended.reason ? `, ${ended.reason}` : ''}`;
}

/** Says why a container does not run, or how its previous run has ended. */
export function explainContainer(status: ContainerStatus): string | undefined {
  const { reason, message } = status.state?.waiting ?? {};
  // The message of a CrashLoopBackOff mentions only the backoff.
  return message && reason !== 'CrashLoopBackOff' ? message : describeLastExit(status);
}

/** Says why a pod is not ready, or why a ready one keeps crashing. */
export function explainUnreadyPod(pod: Pod, { findWarning, waits }: Causes): string | undefined {
  const { phase, message, initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {};
  if (phase === 'Failed' && message) return message;
  if (pod.spec.nodeName === undefined)
    return (
      findCondition(pod, 'PodScheduled')?.message ??
      findWarning(pod, /^FailedResourceClaimCreation$/) ??
      waits?.get(pod.metadata.uid) ??
      findWarning(pod, /^FailedScheduling$/) ??
      (pod.spec.schedulerName && `it waits for ${pod.spec.schedulerName}`)
    );
  const ofContainers = [...initContainerStatuses, ...containerStatuses]
    .filter(({ ready }) => !ready || isReady(pod))
    .flatMap((status) => {
      const isInitializing = status.state?.running && initContainerStatuses.includes(status);
      return explainContainer(status) ?? (isInitializing ? `it waits for its init container ${status.name}` : []);
    });
  // Every node may read the findings, so the output of a tenant's probe or hook is left out.
  const warning =
    findWarning(pod, /^FailedPostStartHook$/) === undefined
      ? findWarning(pod, podWarnings)?.replace(/(probe \w+).*/s, '$1')
      : 'its postStart hook has failed';
  const reason = ofContainers[0];
  return (
    [reason !== undefined && warning?.includes(reason) ? undefined : reason, warning].filter(Boolean).join('; ') ||
    findCondition(pod, 'Ready')?.message
  );
}

/** Says in which state and where a pod is that is not ready or keeps crashing, and why. */
export function describeUnreadyPod(pod: Pod, causes: Causes): string {
  const status = podSummary(pod).status || 'Pending';
  const whileRunning = isReady(pod) ? 'crashing repeatedly' : 'not ready';
  const place = pod.spec.nodeName === undefined ? '' : ` on ${pod.spec.nodeName}`;
  const why = explainUnreadyPod(pod, causes)?.trim().replace(/\.$/, '');
  return `pod ${pod.metadata.name} is ${status === 'Running' ? whileRunning : status}${place}${why ? ` (${why})` : ''}`;
}

/** Returns the conditions that report a problem of a node, apart from its not being Ready. */
export function listNodeTroubles(node: Node): readonly Condition[] {
  return conditionsOf(node).filter(({ type = '', status }) => !goodOnNode.test(type) && status === 'True');
}

export function explainUnreadyNode(node: Node): string {
  const ready = findCondition(node, 'Ready');
  return ready ? (ready.message ?? ready.reason ?? '') : 'its kubelet has not reported yet';
}

/** Returns the conditions that report a failure of an object that is neither a pod nor a node. */
export function listFailures(object: KubeObject): readonly Condition[] {
  return conditionsOf(object).filter(({ type = '', status, reason }) => {
    const isBad =
      status === 'True'
        ? badIfTrue.test(type)
        : status === 'False' && (badIfFalse.test(type) || reason === 'SyncFailed');
    // A Deployment is unavailable while it scales up, and an autoscaler is inactive while its target is scaled to zero.
    if (!isBad || reason === 'MinimumReplicasUnavailable' || reason === 'ScalingDisabled') return false;
    return !(object.kind === 'Service' && type === portsErrorCondition && isServedElsewhere(object as Service));
  });
}

/** A local cluster that can't listen at a Service's own address, as on macOS, serves its ports at another one. */
function isServedElsewhere(service: Service): boolean {
  const hasLocalUrls = findCondition(service, servedCondition) !== undefined;
  return hasLocalUrls && serviceUrls(service).length >= (service.spec.ports?.length ?? 0);
}

export const hasJobEnded = (job: KubeObject): boolean =>
  conditionsOf(job).some(({ type, status }) => (type === 'Complete' || type === 'Failed') && status === 'True');

interface FailureInput extends Causes {
  readonly nowMs: number;
  /** The conditions of `listFailures` that the caller counts. */
  readonly failures: readonly Condition[];
}

/**
 * Says how an object fails, as kstatus decides it: by a condition, by its phase, or by a Warning Event if it has not
 * started. The text completes a sentence that begins with the object's name.
 */
export function describeFailure(object: Inspected, input: FailureInput): string | undefined {
  const {
    failures: [bad],
    nowMs,
    findWarning,
  } = input;
  const { phase, message, active } = object.status ?? {};
  if (bad) return [`has the condition ${bad.type}=${bad.status}`, bad.reason, bad.message].filter(Boolean).join(': ');
  if (phase === 'Failed') return `has failed: ${message ?? 'no reason is given'}`;
  if (object.kind === 'CronJob') {
    // The Event of a first attempt may be a little younger than the scheduled time of a Job that did start.
    const sinceMs = (Date.parse(object.status?.lastScheduleTime ?? '') || 0) + 59_000;
    const why = findWarning(
      object,
      /^(FailedCreate|UnparseableSchedule)$/,
      ({ lastTimestamp }) => Date.parse(lastTimestamp ?? '') > Math.max(sinceMs, nowMs - longestRetryMs),
    );
    return why && `can't start its Job: ${why}`;
  }
  const isWaiting = phase === 'Pending' || (object.kind === 'Job' && !active && !hasJobEnded(object));
  const warning = isWaiting ? findWarning(object, /Failed|Mismatch/) : undefined;
  return warning && `is pending: ${warning}`;
}

/** Says what keeps a deleted object from going away. Returns an empty string if nothing does. */
export function explainDeletion(object: KubeObject): string {
  return [
    ...(object.metadata.finalizers ?? []).map((finalizer) => `it waits for the finalizer ${finalizer}`),
    ...conditionsOf(object)
      .filter(({ type = '', status }) => status === 'True' && /Deletion|Remaining/.test(type))
      .map(({ message }) => message),
  ].join('; ');
}
