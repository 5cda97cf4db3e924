/**
 * Chooses the word and the color in which the dashboard shows the state of an object. Whether an object fails, and why,
 * is decided by the code that `flotilla status` uses.
 */
import type { ComposeService, ContainerStatus, Job, KubeObject, Node, Pod } from '@flotilla/api';
import { findCondition, isReady } from '@flotilla/api/conditions';
import {
  type Causes,
  type Inspected,
  conditionsOf,
  countReplicas,
  describeFailure,
  explainContainer,
  explainDeletion,
  explainUnreadyNode,
  explainUnreadyPod,
  hasJobEnded,
  listFailures,
  listNodeTroubles,
  startingStatus,
} from '@flotilla/api/explanations';
import { podSummary } from '@flotilla/api/pod-summary';
import { isKind } from './kinds.ts';

export interface Health {
  readonly tone: 'good' | 'waiting' | 'bad' | 'done';
  /** The short status text, such as `Running` or `2/3 ready`. Empty for an object that has no status. */
  readonly word: string;
  /** The reason, when the object needs attention. */
  readonly why?: string | undefined;
}

/** The tones, most urgent first. */
export const urgency: readonly Health['tone'][] = ['bad', 'waiting', 'good', 'done'];

export function assessHealth(object: KubeObject, causes: Causes = { findWarning: () => undefined }): Health {
  if (object.metadata.deletionTimestamp)
    return { tone: 'waiting', word: 'Terminating', why: explainDeletion(object) || undefined };
  if (isKind(object, 'Pod')) return podHealth(object, causes);
  if (isKind(object, 'Node')) return nodeHealth(object);
  const [progress, failures] = [assessProgress(object), listFailures(object)];
  const failure = describeFailure(object as Inspected, { ...causes, failures, nowMs: Date.now() });
  if (failure === undefined) return progress;
  const word = isKind(object, ...replicatedKinds) || failures.length === 0 ? progress.word : 'Failing';
  return { tone: 'bad', word: isKind(object, 'Job') && hasJobEnded(object) ? 'Failed' : word, why: `It ${failure}` };
}

const replicatedKinds = ['Deployment', 'StatefulSet', 'ReplicaSet', 'DaemonSet'] as const;

/** Assesses an object that does not fail. */
function assessProgress(object: KubeObject): Health {
  if (isKind(object, 'Job')) return jobProgress(object);
  if (isKind(object, 'CronJob'))
    return { tone: 'done', word: object.spec.suspend ? 'Suspended' : (object.spec.schedule ?? '') };
  if (isKind(object, ...replicatedKinds)) {
    const { ready, wanted } = countReplicas(object);
    return { tone: ready >= wanted ? 'good' : 'waiting', word: `${ready}/${wanted} ready` };
  }
  const main = conditionsOf(object).find(({ type = '' }) => ['Ready', 'Available', 'Established'].includes(type));
  if (main?.status === 'True') return { tone: 'good', word: main.type ?? '' };
  if (main) return { tone: 'waiting', word: `Not ${main.type?.toLowerCase()}`, why: main.message ?? main.reason };
  const { phase = '', message } = (object as Inspected).status ?? {};
  return { tone: phases.find(({ pattern }) => pattern.test(phase))?.tone ?? 'done', word: phase, why: message };
}

const phases = [
  { tone: 'good', pattern: /^(Active|Available|Bound|Ready|Running)$/ },
  { tone: 'waiting', pattern: /^(Pending|Starting|Waiting)$/ },
  { tone: 'bad', pattern: /^(Failed|Lost|Unhealthy)$/ },
] as const;

function podHealth(pod: Pod, causes: Causes): Health {
  if (pod.status?.phase === 'Succeeded') return { tone: 'done', word: 'Completed' };
  if (isReady(pod)) return { tone: 'good', word: 'Running' };
  const [status, why] = [podSummary(pod).status || 'Pending', explainUnreadyPod(pod, causes)];
  if (!pod.spec.nodeName && pod.status?.phase !== 'Failed')
    return { tone: 'waiting', word: findCondition(pod, 'PodScheduled')?.reason ?? status, why };
  if (['Running', 'NotReady', 'Completed'].includes(status)) return { tone: 'waiting', word: 'Not ready', why };
  return { tone: startingStatus.test(status) ? 'waiting' : 'bad', word: status, why };
}

/**
 * Returns true if the pod is running. Returns false if it is pending or finished, or has a container that is waiting to
 * be restarted.
 */
export function isPodRunning({ status }: Pod): boolean {
  const states = status?.containerStatuses?.map(({ state }) => state) ?? [];
  return status?.phase === 'Running' && states.some((one) => one?.running) && !states.some((one) => one?.waiting);
}

export function containerHealth(status: ContainerStatus | undefined): Health {
  const { running, waiting, terminated } = status?.state ?? {};
  if (terminated?.exitCode === 0) return { tone: 'done', word: 'Completed' };
  const why = status && explainContainer(status);
  if (running)
    return status?.ready ? { tone: 'good', word: 'Running', why } : { tone: 'waiting', word: 'Not ready', why };
  if (terminated) return { tone: 'bad', word: terminated.reason ?? 'Failed', why };
  const { reason = 'Pending' } = waiting ?? {};
  return { tone: startingStatus.test(reason) ? 'waiting' : 'bad', word: reason, why };
}

function nodeHealth(node: Node): Health {
  if (!isReady(node)) return { tone: 'bad', word: 'Not ready', why: explainUnreadyNode(node) };
  const [trouble] = listNodeTroubles(node);
  if (trouble) return { tone: 'bad', word: trouble.type ?? '', why: trouble.message ?? trouble.reason };
  return node.spec?.unschedulable ? { tone: 'waiting', word: 'Cordoned' } : { tone: 'good', word: 'Ready' };
}

function jobProgress(job: Job): Health {
  if (hasJobEnded(job)) return { tone: 'done', word: 'Complete' };
  if (job.spec.suspend) return { tone: 'done', word: 'Suspended' };
  const { succeeded = 0, active = 0, ready = 0, failed: failures = 0 } = job.status ?? {};
  // Without a ready pod, it is starting, or waits for an image or a node, or for its next attempt.
  const isStuck = ready === 0 && active + failures > 0;
  return { tone: isStuck ? 'waiting' : 'good', word: `${succeeded}/${job.spec.completions ?? 1} done` };
}

/** Gives the STATUS of a row of `flotilla compose ps` its color. */
export function assessReplica({ Status, container }: ComposeService['replicas'][number]): Health {
  const [word = '', ...details] = Status.split(/(?<!\(health): /);
  if (container?.state?.terminated?.reason === 'OOMKilled')
    return { tone: 'bad', word, why: explainContainer(container) };
  const tone = replicaTones.find(({ pattern }) => pattern.test(word))?.tone ?? 'bad';
  const why = details.join(': ') || (tone === 'bad' && container ? explainContainer(container) : undefined);
  return { tone, word, why };
}

const replicaTones = [
  { tone: 'good', pattern: /^Up( \(healthy\))?$/ },
  {
    tone: 'waiting',
    pattern: /health: starting|^(Starting|Stopping|Pending|Waiting|ContainerCreating|PodInitializing)$/,
  },
  { tone: 'done', pattern: /^(Created|Stopped|Completed|Exited \((0|137|143)\)|Up \(Paused\))$/ },
] as const;

/**
 * A Compose service is shown in the state of the replica that needs attention most. A failure of the service itself,
 * such as a taken port, comes first, because its replicas may still run.
 */
export function assessComposeService({ replicas }: ComposeService, own: Health): Health {
  const all = replicas.map(assessReplica).sort((one, other) => urgency.indexOf(one.tone) - urgency.indexOf(other.tone));
  if (own.tone === 'bad' && all[0]?.tone !== 'bad') return own;
  return all[0] ?? { tone: 'done', word: 'No replicas' };
}
