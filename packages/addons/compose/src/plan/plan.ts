/** Computes the plan of a StackService: the Kubernetes objects that its current spec requires, and its status. */
import { type KubeObject, type PersistentVolumeClaim, type Service, isTerminating } from '@flotilla/api';
import type { StackServiceStatus } from '../stack-service/stack-service.ts';
import { type Neighborhood, listNeighborHosts } from './name-resolution.ts';
import { findUnservedAddresses, networkObjects, publishedPorts, publishedSuffix } from './network.ts';
import { withoutPortsIfExited } from './exited.ts';
import { hashReplicaRevision } from './pod-template.ts';
import { planReplacement } from './replacement.ts';
import { type Census, countReplicas, findHookFailure, haveAllStarted, lacksHealthcheck } from './replicas.ts';
import { anonymousClaims } from './retention.ts';
import {
  type Observed,
  completionMs,
  findRolloutObstacle,
  decideRolloutPace,
  readRolloutState,
  buildSubject,
} from './rollout.ts';
import { type Subject, canEndForGood } from './subject.ts';
import { listReplicaIds } from './workloads.ts';

export interface PlanInput extends Observed, Neighborhood {
  /** The existing Services that this StackService owns. */
  readonly services: readonly Service[];
  /** Returns true if another StackService's load balancer already serves the given port, such as `80/TCP`. */
  readonly isPortTaken: (port: string) => boolean;
}

export interface Plan {
  readonly objects: readonly KubeObject[];
  /** Existing objects to leave unchanged. Any owned object that is in neither `objects` nor `kept` is deleted. */
  readonly kept: readonly KubeObject[];
  /**
   * The PersistentVolumeClaims for anonymous volumes. A missing claim is created before the workload that mounts it is
   * written.
   */
  readonly claims: readonly PersistentVolumeClaim[];
  readonly status: StackServiceStatus;
  /** The time at which the plan must be recomputed even if no object has changed. Infinity if there is no such time. */
  readonly expiresAtMs: number;
}

/**
 * How often to replan while old replicas are terminating. Polling is needed because a pod on an unreachable node never
 * finishes terminating, and so causes no watch event.
 */
const leavingPollMs = 5_000;

export function planStackService(input: PlanInput): Plan {
  const { service, nowMs } = input;
  const rollout = readRolloutState(service);
  const common = { ...rollout, observedGeneration: service.metadata.generation };
  const obstacle = findRolloutObstacle(input);
  if (!rollout.currentSpec) {
    const replicas = { desired: service.spec.replicas ?? 1, running: 0, ready: 0, completed: 0 };
    return {
      objects: [],
      kept: [],
      claims: [],
      status: { ...common, phase: 'Waiting', ...obstacle, replicas },
      expiresAtMs: Infinity,
    };
  }
  const subject = buildSubject(input, rollout.currentSpec);
  // The previous replicas last until the update has ended, so that a rollback finds their images and files.
  const previous = rollout.update && !rollout.update.completedAt ? rollout.previousSpec : undefined;
  const ids = [...listReplicaIds(subject), ...(previous ? listReplicaIds(buildSubject(input, previous)) : [])];
  const lasting = { replicas: ids.length > 0 ? [...new Set(ids)] : undefined };
  const running = input.pods.filter(
    (pod) => !isTerminating(pod) && pod.status?.containerStatuses?.[0]?.state?.running,
  ).length;
  if (subject.spec.stopped) {
    // Keep the published ports of a stopped service until its last pod has been removed, and only then release them.
    const ports = input.pods.length > 0 ? subject.spec.ports : [];
    const replicas = { desired: 0, running, ready: 0, completed: 0 };
    return {
      objects: networkObjects({ ...subject, spec: { ...subject.spec, ports } }, lasting),
      kept: [],
      claims: [],
      status: { ...common, phase: 'Stopped', ...obstacle, replicas },
      expiresAtMs: Infinity,
    };
  }
  const census = countReplicas(subject, input);
  const pace = decideRolloutPace(census, rollout);
  const { wanted, kept } = planReplacement(subject, { census, pace }, input);
  const published = withoutPortsIfExited(subject, census);
  const replicas = {
    desired: census.desired ?? 0,
    running,
    ready: census.replicas.filter(({ state }) => state === 'ready').length,
    completed: census.completed,
  };
  const deadlines = census.replicas
    .map(({ state, atMs }) => atMs + (state === 'ready' ? (pace.policy.delaySeconds ?? 0) * 1000 : 0))
    .filter((atMs) => atMs > nowMs);
  return {
    objects: [...networkObjects(published, { ...lasting, hosts: listNeighborHosts(subject, input) }), ...wanted],
    kept,
    claims: anonymousClaims(subject),
    status: {
      ...common,
      ...(obstacle ?? phaseOf(subject, census, input)),
      ...(lacksHealthcheck(subject, census) && { lacksHealthcheck: true }),
      revision: hashReplicaRevision(subject),
      replicas,
      ports: publishedPorts(published, input.services),
    },
    expiresAtMs: Math.min(
      completionMs(census, rollout),
      census.leaving.length > 0 ? nowMs + leavingPollMs : Infinity,
      ...deadlines,
    ),
  };
}

function phaseOf(
  subject: Subject,
  census: Census,
  input: PlanInput,
): Pick<StackServiceStatus, 'phase' | 'message' | 'hasStarted'> {
  const { spec } = subject;
  const { desired, replicas, completed, leaving } = census;
  const problem = replicas.findLast((replica) => replica.problem !== undefined)?.problem;
  const balancer = input.services.find(({ metadata }) => metadata.name === subject.name + publishedSuffix);
  const taken = balancer?.spec.ports?.map(({ port, protocol }) => `${port}/${protocol}`).find(input.isPortTaken);
  const failure =
    input.writeFailure ??
    census.rejection ??
    findHookFailure(census) ??
    (taken && `port ${taken} is already published by another service`);
  if (failure !== undefined) return { phase: 'Failed', message: failure };
  const [unserved] = findUnservedAddresses(subject);
  if (unserved !== undefined)
    return { phase: 'Failed', message: `the fixed address ${unserved} needs nftables, and the endpoint mode vip` };
  const started = haveAllStarted(census) && { hasStarted: true };
  if (census.hasGivenUp)
    return { phase: 'Failed', message: problem ?? 'a replica was deleted or has failed', ...started };
  if (desired === undefined) return { phase: 'Starting' };
  if (canEndForGood(spec) && desired > 0 && completed >= desired) return { phase: 'Completed' };
  const running = replicas.filter(({ state }) => state === 'running' || state === 'unhealthy' || state === 'ready');
  const concurrent = Math.min(
    desired - completed,
    spec.mode === 'replicated-job' ? (spec.maxConcurrent ?? Infinity) : Infinity,
  );
  if (running.length < concurrent) {
    return {
      phase: 'Starting',
      message: problem ?? (leaving.length > 0 ? 'waiting for the old replicas to stop' : undefined),
      ...started,
    };
  }
  if (balancer && !balancer.status?.loadBalancer?.ingress?.length) {
    return {
      phase: 'Starting',
      message: `its ports are not published yet: see the events of Service ${balancer.metadata.name}`,
    };
  }
  const unhealthy = running.find(({ state }) => state === 'unhealthy');
  if (unhealthy) return { phase: 'Unhealthy', message: unhealthy.problem };
  return { phase: running.every(({ state }) => state === 'ready') ? 'Ready' : 'Running' };
}
