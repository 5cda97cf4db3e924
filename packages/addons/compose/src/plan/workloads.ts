/**
 * Builds the workload objects of a service. A service that always restarts becomes a Deployment or a DaemonSet. A
 * service whose replicas can exit permanently gets one Job per replica, so that scaling does not affect the other
 * replicas. Jobs are immutable, so a Job's name contains a hash of what it runs. The replicas of Compose each have
 * an ID and claims of their own, so they can't share a Deployment. If they always restart, each gets its own
 * Deployment, whose name also contains that hash.
 */
import { type DaemonSet, type Deployment, type Job, type Node, isTerminating, termMatcher } from '@flotilla/api';
import { revisionLabel, shortHash, slotLabel } from '../stack-service/names.ts';
import type { UpdatePolicy } from '../stack-service/stack-service.ts';
import { findHostPorts } from './network.ts';
import { nodeTerm } from './placement.ts';
import { buildPodTemplate, hashReplicaRevision } from './pod-template.ts';
import { anonymousTargets, decideRetention, hashReplicaId, numberedSlots, hasWorkloadPerReplica } from './retention.ts';
import {
  type Subject,
  canEndForGood,
  findRestartLimit,
  isGlobal,
  serviceObjectMetadata,
  serviceSelector,
} from './subject.ts';

export type Workload = Deployment | DaemonSet | Job;

/** The settings that currently govern how fast a workload replaces its old replicas. */
export interface Pace {
  readonly policy: UpdatePolicy;
  readonly isPaused: boolean;
  /**
   * The number of new replicas that have failed but are tolerated by the update policy. The update must proceed without
   * waiting for them.
   */
  readonly tolerated: number;
}

const unlimited = 2 ** 31 - 1;

/** Returns the ID ("slot") of each replica, or undefined if one workload runs all replicas. */
export function replicaSlots(subject: Subject): readonly string[] | undefined {
  if (!hasWorkloadPerReplica(subject)) return undefined;
  return isGlobal(subject.spec) ? eligibleNodes(subject).map(nodeSlot) : numberedSlots(subject.spec);
}

export function listReplicaIds(subject: Subject): readonly string[] {
  if (!decideRetention(subject.spec)) return [];
  return (replicaSlots(subject) ?? [undefined]).flatMap((slot) => hashReplicaId(subject, slot) ?? []);
}

const nodeSlot = ({ metadata }: Node): string => shortHash(metadata.name, 6);

export function buildWorkloads(subject: Subject, pace: Pace): readonly Workload[] {
  const { spec } = subject;
  if (!canEndForGood(spec)) {
    if (isGlobal(spec)) return [daemonSetOf(subject, pace)];
    return replicaSlots(subject)?.map((slot) => replicaDeployment(subject, slot)) ?? [deploymentOf(subject, pace)];
  }
  const { replicas = 1, maxConcurrent = replicas } = spec;
  const job = (slot: string, counts: Partial<Job['spec']>, nodeSelector?: Record<string, string>): Job =>
    withLazySpec({ apiVersion: 'batch/v1', kind: 'Job', metadata: slotMetadata(subject, slot) }, () => {
      const template = buildPodTemplate(subject, slot);
      const pod = { metadata: template.metadata, spec: template.spec && { ...template.spec, nodeSelector } };
      return { ...counts, ...retriesOf(subject, pod) };
    });
  if (isGlobal(spec)) {
    return eligibleNodes(subject).map((node) => {
      const { name, labels } = node.metadata;
      return job(nodeSlot(node), {}, { 'kubernetes.io/hostname': labels?.['kubernetes.io/hostname'] ?? name });
    });
  }
  if (spec.mode !== 'replicated-job') return numberedSlots(spec).map((slot) => job(slot, {}));
  return replicas === 0 ? [] : [job(`x${replicas}`, { completions: replicas, parallelism: maxConcurrent })];
}

function replicaDeployment(subject: Subject, slot: string): Deployment {
  const metadata = slotMetadata(subject, slot);
  return withLazySpec({ apiVersion: 'apps/v1', kind: 'Deployment', metadata }, () => ({
    selector: { matchLabels: metadata.labels },
    template: buildPodTemplate(subject, slot),
    replicas: 1,
    strategy: { type: 'Recreate' },
    progressDeadlineSeconds: unlimited,
  }));
}

/**
 * Returns `head` with a `spec` property that is built on first access. A service may have hundreds of workloads, each
 * with a pod template as large as the service's spec. Planning reads only their metadata, so a spec is built only when
 * its workload is written.
 */
function withLazySpec<const Head extends object, Spec>(head: Head, build: () => Spec): Head & { readonly spec: Spec } {
  let spec: Spec | undefined;
  return {
    ...head,
    get spec() {
      return (spec ??= build());
    },
  };
}

function slotMetadata(subject: Subject, slot: string): Workload['metadata'] {
  const revision = hashReplicaRevision(subject);
  const metadata = workloadMetadata(subject, revision, `-${slot}-${revision}`);
  return { ...metadata, labels: { ...metadata.labels, [slotLabel]: slot } };
}

function eligibleNodes({ spec, cluster }: Subject): readonly Node[] {
  const term = nodeTerm(spec.task.placement ?? {}, cluster.hasManagers);
  const matches = term ? termMatcher(term) : () => true;
  const repels = (node: Node): boolean =>
    node.spec?.taints?.some(({ effect, key }) => effect !== 'PreferNoSchedule' && !isPassing(key)) ?? false;
  return cluster.nodes.filter((node) => !isTerminating(node) && !repels(node) && matches(node));
}

/**
 * Returns true for a temporary taint that Kubernetes sets, for example on a cordoned or unreachable node. Such a node
 * keeps its Job, which would otherwise run a second time when the taint is removed.
 */
function isPassing(taint: string): boolean {
  return taint.startsWith('node.kubernetes.io/');
}

function retriesOf({ spec }: Subject, template: Job['spec']['template']): Job['spec'] {
  const { condition, maxAttempts = 0 } = spec.task.restart ?? {};
  const withPolicy = (restartPolicy: string) => ({
    ...template,
    spec: template.spec && { ...template.spec, restartPolicy },
  });
  const retries = condition !== 'none' && findRestartLimit(spec) === undefined;
  if (retries && maxAttempts === 0) return { backoffLimit: unlimited, template: withPolicy('OnFailure') };
  // Use restartPolicy Never, so that each attempt gets a new pod and the log of the last attempt is preserved.
  if (retries) return { backoffLimit: maxAttempts, template: withPolicy('Never') };
  if (spec.oneOff) return { backoffLimit: 0, template: withPolicy('Never') };
  // Do not count an eviction as a failure, so that the Job recreates the evicted pod elsewhere.
  const rules = [{ action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] }];
  return { backoffLimit: 0, podFailurePolicy: { rules }, template: withPolicy('Never') };
}

function deploymentOf(subject: Subject, pace: Pace): Deployment {
  const { replicas = 1 } = subject.spec;
  const { batch, startsFirst } = planUpdateBatches(subject, pace, replicas);
  // Use Recreate when all replicas are stopped at once. Only that strategy waits for the old pods to terminate, which a
  // database on a volume requires.
  const strategy =
    !startsFirst && batch >= replicas
      ? { type: 'Recreate' }
      : {
          type: 'RollingUpdate',
          rollingUpdate: {
            maxSurge: startsFirst ? batch : 0,
            maxUnavailable: (startsFirst ? 0 : batch) + pace.tolerated,
          },
        };
  const common = commonSpec(subject, pace);
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: workloadMetadata(subject, hashReplicaRevision(subject)),
    spec: { ...common, replicas, strategy, paused: pace.isPaused || undefined, progressDeadlineSeconds: unlimited },
  };
}

function daemonSetOf(subject: Subject, pace: Pace): DaemonSet {
  const { batch, startsFirst } = planUpdateBatches(subject, pace, unlimited);
  const amount = batch === unlimited ? '100%' : batch + pace.tolerated;
  const rollingUpdate = startsFirst ? { maxSurge: amount, maxUnavailable: 0 } : { maxUnavailable: amount };
  return {
    apiVersion: 'apps/v1',
    kind: 'DaemonSet',
    metadata: workloadMetadata(subject, hashReplicaRevision(subject)),
    spec: {
      ...commonSpec(subject, pace),
      updateStrategy: pace.isPaused ? { type: 'OnDelete' } : { type: 'RollingUpdate', rollingUpdate },
    },
  };
}

function commonSpec(subject: Subject, { policy }: Pace) {
  return {
    selector: { matchLabels: serviceSelector(subject) },
    template: buildPodTemplate(subject),
    minReadySeconds: policy.delaySeconds,
    revisionHistoryLimit: 2,
  };
}

export function planUpdateBatches(subject: Subject, { policy: { parallelism = 1, order } }: Pace, replicas: number) {
  // Fall back to stop-first if the service has host ports or anonymous volumes. A new replica cannot bind a host port
  // that the old replica holds, and the two must not write to the same anonymous volume.
  const startsFirst =
    order === 'start-first' && findHostPorts(subject).length === 0 && anonymousTargets(subject).length === 0;
  return { batch: parallelism === 0 ? Math.max(1, replicas) : parallelism, startsFirst };
}

function workloadMetadata(subject: Subject, revision: string, suffix = ''): Workload['metadata'] {
  const metadata = serviceObjectMetadata(subject, suffix);
  return { ...metadata, labels: { ...metadata.labels, [revisionLabel]: revision } };
}
