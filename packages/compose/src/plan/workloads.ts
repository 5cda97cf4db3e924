/**
 * The workloads of a service. One that always restarts is a Deployment or a DaemonSet. One that ends is a Job for each replica, so that
 * scaling leaves the others alone; a Job can't be changed, so its name has a hash of what it runs.
 */
import { type DaemonSet, type Deployment, type Job, type Node, isTerminating, termMatcher } from '@flotilla/api';
import { revisionLabel, shortHash, slotLabel } from '../stack-service/names.ts';
import type { UpdatePolicy } from '../stack-service/stack-service.ts';
import { hostPortsOf } from './network.ts';
import { nodeTerm } from './placement.ts';
import { podTemplateOf, revisionOf } from './pod-template.ts';
import { type Subject, ends, isGlobal, metadataOf, selectorOf } from './subject.ts';

export type Workload = Deployment | DaemonSet | Job;

/** How the workload replaces old replicas now. */
export interface Pace {
  readonly policy: UpdatePolicy;
  readonly isPaused: boolean;
  /** New replicas whose failure is tolerated. The update must not wait for them. */
  readonly tolerated: number;
}

const unlimited = 2 ** 31 - 1;

export function workloadsOf(subject: Subject, pace: Pace): readonly Workload[] {
  const { spec } = subject;
  if (!ends(spec)) return [isGlobal(spec) ? daemonSetOf(subject, pace) : deploymentOf(subject, pace)];
  const { replicas = 1, maxConcurrent = replicas } = spec;
  const template = podTemplateOf(subject);
  const revision = revisionOf(subject);
  const job = (slot: string, counts: Partial<Job['spec']>, nodeSelector?: Record<string, string>): Job => {
    const metadata = workloadMetadata(subject, revision, `-${slot}-${revision}`);
    const pod = {
      metadata: { ...template.metadata, labels: { ...template.metadata?.labels, [slotLabel]: slot } },
      spec: template.spec && { ...template.spec, nodeSelector },
    };
    return {
      apiVersion: 'batch/v1',
      kind: 'Job',
      metadata: { ...metadata, labels: { ...metadata.labels, [slotLabel]: slot } },
      spec: { ...counts, ...retriesOf(subject, pod) },
    };
  };
  if (isGlobal(spec)) {
    return eligibleNodes(subject).map(({ metadata: { name, labels } }) =>
      job(shortHash(name, 6), {}, { 'kubernetes.io/hostname': labels?.['kubernetes.io/hostname'] ?? name }),
    );
  }
  if (spec.mode !== 'replicated-job') return Array.from({ length: replicas }, (_, index) => job(String(index + 1), {}));
  return replicas === 0 ? [] : [job(`x${replicas}`, { completions: replicas, parallelism: maxConcurrent })];
}

function eligibleNodes({ spec, cluster }: Subject): readonly Node[] {
  const term = nodeTerm(spec.task.placement ?? {}, cluster.hasManagers);
  const matches = term ? termMatcher(term) : () => true;
  const repels = (node: Node): boolean =>
    node.spec?.taints?.some(({ effect, key }) => effect !== 'PreferNoSchedule' && !isPassing(key)) ?? false;
  return cluster.nodes.filter((node) => !isTerminating(node) && !repels(node) && matches(node));
}

/** A node that is cordoned or unreachable for a while keeps its Job, which would otherwise run a second time. */
function isPassing(taint: string): boolean {
  return taint.startsWith('node.kubernetes.io/');
}

function retriesOf({ spec }: Subject, template: Job['spec']['template']): Job['spec'] {
  const { condition, maxAttempts = 0 } = spec.task.restart ?? {};
  const withPolicy = (restartPolicy: string) => ({
    ...template,
    spec: template.spec && { ...template.spec, restartPolicy },
  });
  if (condition !== 'none' && maxAttempts === 0) return { backoffLimit: unlimited, template: withPolicy('OnFailure') };
  // Each attempt has a pod of its own, so that the last one's log stays.
  if (condition !== 'none') return { backoffLimit: maxAttempts, template: withPolicy('Never') };
  // A replica that was evicted has not failed: it moves.
  const rules = [{ action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] }];
  return { backoffLimit: 0, podFailurePolicy: { rules }, template: withPolicy('Never') };
}

function deploymentOf(subject: Subject, pace: Pace): Deployment {
  const { replicas = 1 } = subject.spec;
  const { batch, startsFirst } = batchesOf(subject, pace, replicas);
  // Only Recreate waits until the old pods have ended, which a database on a volume needs.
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
    metadata: workloadMetadata(subject, revisionOf(subject)),
    spec: { ...common, replicas, strategy, paused: pace.isPaused || undefined, progressDeadlineSeconds: unlimited },
  };
}

function daemonSetOf(subject: Subject, pace: Pace): DaemonSet {
  const { batch, startsFirst } = batchesOf(subject, pace, unlimited);
  const amount = batch === unlimited ? '100%' : batch + pace.tolerated;
  const rollingUpdate = startsFirst ? { maxSurge: amount, maxUnavailable: 0 } : { maxUnavailable: amount };
  return {
    apiVersion: 'apps/v1',
    kind: 'DaemonSet',
    metadata: workloadMetadata(subject, revisionOf(subject)),
    spec: {
      ...commonSpec(subject, pace),
      updateStrategy: pace.isPaused ? { type: 'OnDelete' } : { type: 'RollingUpdate', rollingUpdate },
    },
  };
}

function commonSpec(subject: Subject, { policy }: Pace) {
  return {
    selector: { matchLabels: selectorOf(subject) },
    template: podTemplateOf(subject),
    minReadySeconds: policy.delaySeconds,
    revisionHistoryLimit: 2,
  };
}

export function batchesOf(subject: Subject, { policy: { parallelism = 1, order } }: Pace, replicas: number) {
  // A new replica can't get a host port that the old one holds.
  const startsFirst = order === 'start-first' && hostPortsOf(subject).length === 0;
  return { batch: parallelism === 0 ? Math.max(1, replicas) : parallelism, startsFirst };
}

function workloadMetadata(subject: Subject, revision: string, suffix = ''): Workload['metadata'] {
  const metadata = metadataOf(subject, suffix);
  return { ...metadata, labels: { ...metadata.labels, [revisionLabel]: revision } };
}
