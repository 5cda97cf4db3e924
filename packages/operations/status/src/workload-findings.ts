/**
 * Finds workloads that are down. A workload is down if it has no ready pod, or if it has too few ready pods and one of
 * its pods is stuck.
 */
import {
  type Finding,
  type KubeObject,
  type Pod,
  daemonSets,
  deployments,
  findCondition,
  isReady,
  isTerminating,
  podSummary,
  pods,
  statefulSets,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type CheckContext, limitFindings } from './checks.ts';

export interface Workload {
  readonly kind: string;
  readonly metadata: KubeObject['metadata'];
  readonly ready: number;
  readonly wanted: number;
  /** The reason why the workload's controller cannot create pods, if any. */
  readonly failure?: string | undefined;
}

/** A pod that has been starting for longer than this counts as stuck. */
const startMs = 120_000;
const startingStatus = /^(Pending|ContainerCreating|PodInitializing|Running|Init:\d+\/\d+)$/;
const pageSize = 500;
const maxListed = 20;

export async function checkWorkloads({ api, clock, signal }: CheckContext): Promise<readonly Finding[]> {
  const [workloads, unready] = await Promise.all([listWorkloads(api, signal), listUnreadyPods(api, signal)]);
  return workloadFindings(workloads, unready, clock.wallMs());
}

async function listWorkloads(api: ApiClient, signal: AbortSignal): Promise<readonly Workload[]> {
  const [allDeployments, allStatefulSets, allDaemonSets] = await Promise.all([
    api.resource(deployments).list({ signal }),
    api.resource(statefulSets).list({ signal }),
    api.resource(daemonSets).list({ signal }),
  ]);
  return [
    ...allDeployments.items.map(({ metadata, spec, status }) => ({
      kind: 'Deployment',
      metadata,
      ready: status?.readyReplicas ?? 0,
      wanted: spec.replicas ?? 1,
      failure: status?.conditions?.find((one) => one.type === 'ReplicaFailure' && one.status === 'True')?.message,
    })),
    ...allStatefulSets.items.map(({ metadata, spec, status }) => ({
      kind: 'StatefulSet',
      metadata,
      ready: status?.readyReplicas ?? 0,
      wanted: spec.replicas ?? 1,
    })),
    ...allDaemonSets.items.map(({ metadata, status }) => ({
      kind: 'DaemonSet',
      metadata,
      ready: status?.numberReady ?? 0,
      wanted: status?.desiredNumberScheduled ?? 0,
    })),
  ];
}

/**
 * Lists the pods that are neither ready nor finished. The list is paginated so that the pods of a large cluster are
 * never all in memory.
 */
async function listUnreadyPods(api: ApiClient, signal: AbortSignal): Promise<readonly Pod[]> {
  const unready: Pod[] = [];
  const hasEnded = ({ status }: Pod): boolean => status?.phase === 'Succeeded' || status?.phase === 'Failed';
  let next: string | undefined;
  do {
    const { items, continue: token } = await api.resource(pods).list({ limit: pageSize, continue: next, signal });
    unready.push(...items.filter((pod) => !isReady(pod) && !hasEnded(pod)));
    next = token || undefined;
  } while (next !== undefined);
  return unready;
}

/**
 * Returns a finding for each workload that is down, and for stuck pods that belong to no listed workload.
 * @param unready the pods that are neither ready nor finished
 */
export function workloadFindings(
  workloads: readonly Workload[],
  unready: readonly Pod[],
  nowMs: number,
): readonly Finding[] {
  // Pick one example pod per owner to explain its finding, preferring a pod that is stuck.
  const examples = new Map<string, Pod>();
  for (const pod of unready) {
    const owner = ownerSubject(pod);
    if (!examples.has(owner) || isStuck(pod, nowMs)) examples.set(owner, pod);
  }
  const ofWorkloads = workloads.flatMap(({ kind, metadata, ready, wanted, failure }): Finding | [] => {
    const { namespace = '', name } = metadata;
    const subject = `${kind.toLowerCase()}/${namespace}/${name}`;
    const pod = examples.get(subject);
    const isBlocked = failure !== undefined || (pod !== undefined && isStuck(pod, nowMs));
    if (ready >= wanted || metadata.deletionTimestamp !== undefined || (ready > 0 && !isBlocked)) return [];
    const why = failure ?? (pod && describePod(pod));
    const cause = `${kind} ${namespace}/${name} has ${ready} of ${wanted} pods ready${why === undefined ? '' : `: ${why}`}`;
    const remedy = pod ? podRemedy(pod) : `see \`flotilla get events -n ${namespace}\``;
    return { code: 'workload-down', subject, cause, remedy };
  });
  const known = new Set(
    workloads.map(({ kind, metadata }) => `${kind.toLowerCase()}/${metadata.namespace}/${metadata.name}`),
  );
  const ofOthers = [...examples]
    .filter(([owner, pod]) => !known.has(owner) && !isTerminating(pod) && isStuck(pod, nowMs))
    .map(([subject, pod]): Finding => {
      const cause = `in namespace ${pod.metadata.namespace}, ${describePod(pod)}`;
      return { code: 'workload-down', subject, cause, remedy: podRemedy(pod) };
    });
  return limitFindings([...ofWorkloads, ...ofOthers], maxListed, 'workloads');
}

/**
 * Returns `KIND/NAMESPACE/NAME` for the workload that owns a pod, or for the pod itself if it has no controller.
 */
function ownerSubject({ metadata }: Pod): string {
  const { kind = 'Pod', name = metadata.name } = metadata.ownerReferences?.find(({ controller }) => controller) ?? {};
  const suffix = `-${metadata.labels?.['pod-template-hash']}`;
  return kind === 'ReplicaSet' && name.endsWith(suffix)
    ? `deployment/${metadata.namespace}/${name.slice(0, -suffix.length)}`
    : `${kind.toLowerCase()}/${metadata.namespace}/${name}`;
}

function isStuck(pod: Pod, nowMs: number): boolean {
  const { metadata } = pod;
  if (metadata.deletionTimestamp !== undefined) return Date.parse(metadata.deletionTimestamp) < nowMs;
  const { status } = podSummary(pod);
  // A pod with a scheduling gate is not stuck, because its owner is holding it back on purpose.
  if (status === 'SchedulingGated') return false;
  if (!startingStatus.test(status) || findCondition(pod, 'PodScheduled')?.status === 'False') return true;
  const since = findCondition(pod, 'Ready')?.lastTransitionTime ?? metadata.creationTimestamp ?? '';
  return nowMs - Date.parse(since) > startMs;
}

function describePod(pod: Pod): string {
  const { status } = podSummary(pod);
  const scheduled = findCondition(pod, 'PodScheduled');
  const start = `pod ${pod.metadata.name} is ${status === 'Running' ? 'not ready' : status}`;
  if (pod.spec.nodeName !== undefined) return `${start} on ${pod.spec.nodeName}`;
  return scheduled?.message === undefined ? start : `${start} (${scheduled.message.trim().replace(/\.$/, '')})`;
}

function podRemedy({ metadata: { namespace, name }, spec }: Pod): string {
  const pod = `${name} -n ${namespace}`;
  return spec.nodeName === undefined
    ? `see \`flotilla why ${pod}\``
    : `see \`kubectl describe pod ${pod}\` and \`flotilla logs ${pod}\``;
}
