/**
 * Finds workloads that are down. A workload is down if it lacks a ready pod that it should have by now, or if one of
 * its pods is stuck, keeps being evicted or can't be created.
 */
import { shellWord } from '@flotilla/base';
import {
  type Finding,
  type KubeObject,
  type Pod,
  type StatusReport,
  controllerOf,
  daemonSets,
  deployments,
  findCondition,
  isFinished,
  isReady,
  isTerminating,
  pods,
  statefulSets,
} from '@flotilla/api';
import {
  type FindWarning,
  type Causes,
  countReplicas,
  describeUnreadyPod,
  isWaitingSilently,
} from '@flotilla/api/explanations';
import { counted } from './checks.ts';
import { type Visit, groupBy } from './inventory.ts';
import { isBetweenCrashes, judgePod } from './pod-state.ts';

export interface Workload {
  readonly kind: string;
  readonly metadata: KubeObject['metadata'];
  readonly ready: number;
  readonly wanted: number;
  /** The reason why the workload's controller cannot create pods, if any. */
  readonly failure?: string | undefined;
}

/** Pods keep failing if this many of one controller, all created within this time, have failed. */
const failureLoop = { pods: 2, withinMs: 600_000 };

export async function checkWorkloads(visit: Visit): Promise<StatusReport> {
  const [all, findWarning] = await Promise.all([visit.list(pods), visit.readWarnings()]);
  const workloads = await listWorkloads(visit, findWarning);
  const nowMs = visit.clock.wallMs();
  const active = all.filter((pod) => !isFinished(pod));
  const unready = active.filter((pod) => !isReady(pod) || isBetweenCrashes(pod, { nowMs, findWarning }));
  const isHeldBack = (pod: Pod): boolean =>
    isWaitingSilently(pod) && judgePod(pod, { nowMs, findWarning }) !== 'expected';
  // The scheduler's code is loaded only if it is needed, because these checks run in the API server.
  const waits = unready.some(isHeldBack)
    ? await (await import('@flotilla/scheduler')).explainWaits(visit.api, visit.signal)
    : undefined;
  const findings = [
    ...workloadFindings(workloads, unready, nowMs, { findWarning, waits }),
    ...failedPodFindings(all, nowMs),
    ...active
      .filter((pod) => pod.spec.restartPolicy === 'Never' && findWarning(pod, /^VolumeLost$/) !== undefined)
      .map(lostVolumeFinding),
  ];
  const expected = unready.filter((pod) => judgePod(pod, { nowMs, findWarning }) === 'expected');
  const skipped = counted(expected.length, 'pod').map((count) => `${count} that need not be ready yet`);
  return { findings, checked: counted(active.length, 'pod'), skipped };
}

/** Finds the pods that were meant to keep running and that a kubelet has ended, unless a lasting replacement exists. */
export function failedPodFindings(all: readonly Pod[], nowMs: number): readonly Finding[] {
  const lasting = all.filter((pod) => pod.spec.restartPolicy === 'Always' && !isTerminating(pod));
  const createdMs = ({ metadata }: Pod): number => Date.parse(metadata.creationTimestamp ?? '');
  return [...groupBy(lasting, (pod) => controllerOf(pod)?.uid ?? pod).values()].flatMap((siblings): Finding | [] => {
    const failed = siblings
      .filter(({ status }) => status?.phase === 'Failed')
      .sort((a, b) => createdMs(b) - createdMs(a));
    const [pod] = failed;
    if (!pod) return [];
    // Replicas that were created together and evicted together count once.
    const rounds = new Set(failed.map(createdMs).filter((ms) => nowMs - ms < failureLoop.withinMs));
    const isLoop = rounds.size >= failureLoop.pods && failed.length < siblings.length;
    if (controllerOf(pod) && !isLoop) return [];
    const { namespace, name } = pod.metadata;
    const why = [pod.status?.reason, pod.status?.message?.trim()].filter(Boolean).join(': ');
    const cause = `pod ${namespace}/${name} has failed, ${isLoop ? 'like the one that it replaced' : 'and nothing replaces it'} (${why})`;
    return { code: 'workload-down', subject: ownerSubject(pod), cause, remedy: podRemedy(pod) };
  });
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
  const ofDeployments = allDeployments.map((one): Workload => {
    const { kind, metadata, spec } = one;
    const { ready, wanted, total } = countReplicas(one);
    const condition = findCondition(one, 'ReplicaFailure');
    const failure = condition?.status === 'True' ? condition.message : undefined;
    return { kind, metadata, ready, wanted: spec.paused === true && total === 0 ? 0 : wanted, failure };
  });
  const ofSets = [...allStatefulSets, ...allDaemonSets].map((one): Workload => {
    const { ready, wanted, total } = countReplicas(one);
    const failure = total === ready ? findWarning(one, /^FailedCreate$/) : undefined;
    return { kind: one.kind, metadata: one.metadata, ready, wanted, failure };
  });
  return [...ofDeployments, ...ofSets];
}

/**
 * Returns a finding for each workload that is down, and for stuck pods that belong to no listed workload.
 * @param unready the pods that are neither ready nor finished, or ready only between two crashes
 */
export function workloadFindings(
  workloads: readonly Workload[],
  unready: readonly Pod[],
  nowMs: number,
  { findWarning = () => undefined, waits }: Partial<Causes> = {},
): readonly Finding[] {
  const states = new Map(unready.map((pod) => [pod, judgePod(pod, { nowMs, findWarning })]));
  const isStuck = (pod: Pod): boolean => states.get(pod) === 'stuck';
  // The pod in the worst state explains its owner's finding.
  const examples = new Map(
    ['expected', 'late', 'stuck']
      .flatMap((state) => unready.filter((pod) => states.get(pod) === state))
      .map((pod) => [ownerSubject(pod), pod]),
  );
  const ofWorkloads = workloads.flatMap(({ kind, metadata, ready, wanted, failure }): Finding | [] => {
    const { namespace = '', name } = metadata;
    const subject = `${kind.toLowerCase()}/${namespace}/${name}`;
    const pod = examples.get(subject);
    const isRejected = ready < wanted && failure !== undefined;
    const hasStuckPod = pod !== undefined && isStuck(pod) && (ready < wanted || !isTerminating(pod));
    const isOnCourse = ready > 0 || (pod !== undefined && states.get(pod) === 'expected');
    if (wanted === 0 || metadata.deletionTimestamp !== undefined || (isOnCourse && !isRejected && !hasStuckPod))
      return [];
    const why = isRejected ? failure : pod && describeUnreadyPod(pod, { findWarning, waits });
    const cause = `${kind} ${namespace}/${name} has ${ready} of ${wanted} pods ready${why === undefined ? '' : `: ${why}`}`;
    const remedy = pod ? podRemedy(pod) : `see \`flotilla get events -n ${shellWord(namespace)}\``;
    return { code: 'workload-down', subject, cause, remedy };
  });
  const known = new Set(
    workloads.map(({ kind, metadata }) => `${kind.toLowerCase()}/${metadata.namespace}/${metadata.name}`),
  );
  const ofOthers = [...examples]
    .filter(([owner, pod]) => !known.has(owner) && !isTerminating(pod) && isStuck(pod))
    .map(([subject, pod]): Finding => {
      const cause = `in namespace ${pod.metadata.namespace}, ${describeUnreadyPod(pod, { findWarning, waits })}`;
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

function podRemedy({ metadata: { namespace, name }, spec, status }: Pod): string {
  const containers = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
  if (containers.some(({ state }) => state?.waiting?.reason === 'FieldsRefused'))
    return 'remove those fields from the pod, or run it on a node whose runtime supports them';
  const words = `${shellWord(name)} -n ${shellWord(namespace ?? 'default')}`;
  return spec.nodeName === undefined
    ? `see \`flotilla why ${words}\``
    : `see \`kubectl describe pod ${words}\` and \`flotilla logs ${words}\``;
}
