/**
 * This file builds the StackServices, pods and nodes that tests pass to the pure planning functions. The service is
 * named `web` and is in the namespace `shop`.
 */
import { type ContainerStatus, type Node, type Pod, type PodStatus, timestamp } from '@flotilla/api';
import type { StackService, StackServiceSpec, StackServiceStatus, Task } from '@flotilla/compose';
import type { PlanInput } from '../../dist/plan/plan.js';
import { hashReplicaRevision } from '../../dist/plan/pod-template.js';
import type { ClusterFacts, Subject } from '../../dist/plan/subject.js';
import { type Pace, type Workload, buildWorkloads } from '../../dist/plan/workloads.js';

export const nowMs = Date.parse('2026-01-01T12:00:00Z');
export const secondsAgo = (seconds: number): string => timestamp(nowMs - seconds * 1000);

export const selector = { 'compose.flotilla.dev/service': 'web' };
export const retention = { containerId: 'c', volumesId: 'v' };
export const steadyPace: Pace = { policy: {}, isPaused: false, tolerated: 0 };
const machines: ClusterFacts = { nodes: [], hasManagers: true, hasVirtualIps: true };

export function spec(task: Partial<Task> = {}, fields: Omit<StackServiceSpec, 'task'> = {}): StackServiceSpec {
  return { task: { image: 'i', ...task }, ...fields };
}

export function subject(of: StackServiceSpec, cluster: Partial<ClusterFacts> = {}): Subject {
  return { namespace: 'shop', name: 'web', spec: of, cluster: { ...machines, ...cluster } };
}

/** Returns a StackService at generation 2 with this spec and status. */
export function stackService(of: StackServiceSpec, status?: StackServiceStatus, name = 'web'): StackService {
  const metadata = { namespace: 'shop', name, uid: `uid-${name}`, generation: 2 };
  return { apiVersion: 'compose.flotilla.dev/v1alpha1', kind: 'StackService', metadata, spec: of, status };
}

export function node(name: string, labels: Record<string, string> = {}, fields: Node['spec'] = {}): Node {
  return { apiVersion: 'v1', kind: 'Node', metadata: { name, labels }, spec: fields };
}

export function container(fields: Partial<ContainerStatus>): Pick<PodStatus, 'containerStatuses'> {
  return { containerStatuses: [{ name: 'web', image: 'i', imageID: '', ready: false, restartCount: 0, ...fields }] };
}

function running(ready: string, seconds: number, fields: Partial<ContainerStatus> = {}): PodStatus {
  return {
    phase: 'Running',
    conditions: [
      { type: 'PodScheduled', status: 'True', lastTransitionTime: secondsAgo(1000) },
      { type: 'Ready', status: ready, lastTransitionTime: secondsAgo(seconds) },
    ],
    ...container({ state: { running: { startedAt: secondsAgo(seconds) } }, ...fields }),
  };
}

const crash = { restartCount: 1, lastState: { terminated: { exitCode: 3 } } };

/**
 * Builders for pod statuses as a kubelet reports them. A `seconds` argument is how long the pod has been in that state.
 */
export const podStatus = {
  creating: (): PodStatus => ({
    phase: 'Pending',
    ...container({ state: { waiting: { reason: 'ContainerCreating' } } }),
  }),
  unpullable: (): PodStatus => ({
    phase: 'Pending',
    ...container({ state: { waiting: { reason: 'ErrImagePull', message: 'not found' } } }),
  }),
  crashing: (restartCount = 1): PodStatus => ({
    phase: 'Running',
    ...container({ ...crash, restartCount, state: { waiting: { reason: 'CrashLoopBackOff' } } }),
  }),
  unready: (seconds = 0): PodStatus => running('False', seconds),
  ready: (seconds = 60): PodStatus => running('True', seconds),
  readyAfterCrash: (seconds = 60): PodStatus => running('True', seconds, crash),
  exited: (exitCode: number): PodStatus => ({
    phase: exitCode === 0 ? 'Succeeded' : 'Failed',
    ...container({ state: { terminated: { exitCode } } }),
  }),
};

export interface PodOptions {
  readonly name?: string;
  /** The spec whose revision label the pod gets. Default: an earlier revision that matches no spec. */
  readonly of?: StackServiceSpec;
  readonly slot?: string;
  readonly ageSeconds?: number;
  /**
   * Makes the pod a terminating pod whose grace period ended this many seconds ago. Default: the pod is not
   * terminating.
   */
  readonly overdueSeconds?: number;
}

export function pod(status: PodStatus | undefined, options: PodOptions = {}): Pod {
  const { name = 'web-a', of, slot, ageSeconds = 100, overdueSeconds } = options;
  const labels = {
    ...selector,
    'compose.flotilla.dev/revision': of ? hashReplicaRevision(subject(of)) : 'earlier',
    ...(slot !== undefined && { 'compose.flotilla.dev/slot': slot }),
  };
  const deletion = overdueSeconds === undefined ? {} : { deletionTimestamp: secondsAgo(overdueSeconds) };
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace: 'shop', name, labels, creationTimestamp: secondsAgo(ageSeconds), ...deletion },
    spec: { containers: [{ name: 'web', image: 'i' }] },
    ...(status && { status }),
  };
}

/**
 * Returns a spec's workloads as if read from the API server: each has generation 1 and its name as its UID. The nth
 * workload gets the nth of `statuses`.
 */
export function storedWorkloads(of: Subject, ...statuses: readonly (object | undefined)[]): readonly Workload[] {
  return buildWorkloads(of, steadyPace).map((workload, index) => {
    const metadata = { ...workload.metadata, uid: workload.metadata.name, generation: 1 };
    return { ...workload, metadata, status: statuses[index] } as Workload;
  });
}

export function observed(service: StackService, fields: Partial<PlanInput> = {}): PlanInput {
  const nothing = {
    pods: [],
    workloads: [],
    services: [],
    events: [],
    sibling: () => undefined,
    isPortTaken: () => false,
    servicesIn: () => [],
    podsOf: () => [],
  };
  return { service, cluster: machines, nowMs, ...nothing, ...fields };
}
