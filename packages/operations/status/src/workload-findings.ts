/**
 * Finds workloads that are down. A workload is down if it has no ready pod, or if one of its pods is stuck or can't be
 * created.
 */
import {
  type Finding,
  type KubeObject,
  type Pod,
  type StatusReport,
  daemonSets,
  deployments,
  findCondition,
  isFinished,
  isReady,
  isTerminating,
  podSummary,
  pods,
  statefulSets,
} from '@flotilla/api';
import { counted } from './checks.ts';
import type { FindWarning, Visit } from './inventory.ts';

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
/** A container is in a crash loop if it has been restarted this often, and its last run was shorter than this. */
const crashLoop = { restarts: 3, runMs: 300_000 };

export async function checkWorkloads(visit: Visit): Promise<StatusReport> {
  const [all, findWarning] = await Promise.all([visit.list(pods), visit.readWarnings()]);
  const workloads = await listWorkloads(visit, findWarning);
  const nowMs = visit.clock.wallMs();
  const active = all.filter((pod) => !isFinished(pod));
  const unready = active.filter((pod) => !isReady(pod) || isBetweenCrashes(pod, nowMs));
  const findings = [
    ...workloadFindings(workloads, unready, nowMs, findWarning),
    ...active
      .filter((pod) => pod.spec.restartPolicy === 'Never' && findWarning(pod, /^VolumeLost$/) !== undefined)
      .map(lostVolumeFinding),
  ];
  return { findings, checked: counted(active.length, 'pod') };
}

function lostVolumeFinding({ metadata: { namespace, name } }: Pod): Finding {
  const cause = `pod ${namespace}/${name} runs without its Secrets and tokens, which another program has removed from /dev/shm`;
  const remedy = 'create the pod again; if a logout has caused this, `loginctl enable-linger` prevents the next time';
  return { code: 'workload-down', subject: `pod/${namespace}/${name}`, cause, remedy };
}

async function listWorkloads({ list }: Visit, findWarning: FindWarning): Promise<readonly Workload[]> {
  const [allDeployments, allStatefulSets, allDaemonSets] = await Promise.all([
    list(deployments),
    list(statefulSets),
    list(daemonSets),
  ]);
  return [
    ...allDeployments.map(({ metadata, spec, status }) => ({
      kind: 'Deployment',
      metadata,
      ready: status?.readyReplicas ?? 0,
      wanted: spec.replicas ?? 1,
      failure: status?.conditions?.find((one) => one.type === 'ReplicaFailure' && one.status === 'True')?.message,
    })),
    ...allStatefulSets.map(({ metadata, spec, status }) => ({
      kind: 'StatefulSet',
      metadata,
      ready: status?.readyReplicas ?? 0,
      wanted: spec.replicas ?? 1,
      failure:
        (status?.replicas ?? 0) === (status?.readyReplicas ?? 0)
          ? findWarning({ metadata }, /^FailedCreate$/)
          : undefined,
    })),
    ...allDaemonSets.map(({ metadata, status }) => ({
      kind: 'DaemonSet',
      metadata,
      ready: status?.numberReady ?? 0,
      wanted: status?.desiredNumberScheduled ?? 0,
      failure:
        status?.currentNumberScheduled === status?.numberReady
          ? findWarning({ metadata }, /^FailedCreate$/)
          : undefined,
    })),
  ];
}

/** True if a container keeps crashing, and has not yet clearly outlived its last run. Its pod may be ready meanwhile. */
function isBetweenCrashes({ status }: Pod, nowMs: number): boolean {
  return (status?.containerStatuses ?? []).some(({ restartCount, state, lastState }) => {
    const { exitCode = 0, reason, startedAt, finishedAt } = lastState?.terminated ?? {};
    // Higher exit codes stand for signals, which a restart of the node also sends.
    const hasCrashed = reason === 'OOMKilled' || (exitCode > 0 && exitCode < 128);
    const lastRunMs = Date.parse(finishedAt ?? '') - Date.parse(startedAt ?? '');
    const isYoung = nowMs - Date.parse(state?.running?.startedAt ?? '') < lastRunMs + 5_000;
    return hasCrashed && restartCount >= crashLoop.restarts && lastRunMs < crashLoop.runMs && isYoung;
  });
}

/**
 * Returns a finding for each workload that is down, and for stuck pods that belong to no listed workload.
 * @param unready the pods that are neither ready nor finished, or ready only between two crashes
 */
export function workloadFindings(
  workloads: readonly Workload[],
  unready: readonly Pod[],
  nowMs: number,
  findWarning: FindWarning = () => undefined,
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
    const isRejected = ready < wanted && failure !== undefined;
    const hasStuckPod = pod !== undefined && isStuck(pod, nowMs) && (ready < wanted || !isTerminating(pod));
    if (wanted === 0 || metadata.deletionTimestamp !== undefined || (ready > 0 && !isRejected && !hasStuckPod))
      return [];
    const why = isRejected ? failure : pod && describePod(pod, findWarning);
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
      const cause = `in namespace ${pod.metadata.namespace}, ${describePod(pod, findWarning)}`;
      return { code: 'workload-down', subject, cause, remedy: podRemedy(pod) };
    });
  return [...ofWorkloads, ...ofOthers];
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
  if (isBetweenCrashes(pod, nowMs)) return true;
  if (!startingStatus.test(status) || findCondition(pod, 'PodScheduled')?.status === 'False') return true;
  const since = findCondition(pod, 'Ready')?.lastTransitionTime ?? metadata.creationTimestamp ?? '';
  return nowMs - Date.parse(since) > startMs;
}

function describePod(pod: Pod, findWarning: FindWarning): string {
  const { status } = podSummary(pod);
  const whileRunning = isReady(pod) ? 'crashing repeatedly' : 'not ready';
  const place = pod.spec.nodeName === undefined ? '' : ` on ${pod.spec.nodeName}`;
  const why = explainPod(pod, findWarning)?.trim().replace(/\.$/, '');
  return `pod ${pod.metadata.name} is ${status === 'Running' ? whileRunning : status}${place}${why ? ` (${why})` : ''}`;
}

function explainPod(pod: Pod, findWarning: FindWarning): string | undefined {
  if (pod.spec.nodeName === undefined)
    return (
      findCondition(pod, 'PodScheduled')?.message ??
      (pod.spec.schedulerName && `it waits for ${pod.spec.schedulerName}`)
    );
  const { initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {};
  const ofContainers = [...initContainerStatuses, ...containerStatuses]
    .filter(({ ready }) => !ready || isReady(pod))
    .flatMap(({ name, state, lastState }) => {
      if (state?.waiting?.message && state.waiting.reason !== 'CrashLoopBackOff') return state.waiting.message;
      const ended = state?.terminated ?? lastState?.terminated;
      return ended ? `container ${name} last exited with code ${ended.exitCode}, ${ended.reason}` : [];
    });
  // Every node may read the findings, so the output of a tenant's probe is left out.
  const warning = findWarning(pod, /^(Unhealthy|FailedMount|FailedAttachVolume|FailedCreatePodSandBox)$/)?.replace(
    /(probe \w+).*/s,
    '$1',
  );
  return [ofContainers[0], warning].filter(Boolean).join('; ');
}

function podRemedy({ metadata: { namespace, name }, spec }: Pod): string {
  const pod = `${name} -n ${namespace}`;
  return spec.nodeName === undefined
    ? `see \`flotilla why ${pod}\``
    : `see \`kubectl describe pod ${pod}\` and \`flotilla logs ${pod}\``;
}
