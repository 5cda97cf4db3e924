/**
 * The NodeResourcesFit plugin filters out nodes that lack the resources that a pod requests, and scores the remaining
 * nodes with a configurable strategy.
 */
import type { Pod } from '@flotilla/api';
import type { NodeHint, QueueingHint } from '../../framework/cluster-event.ts';
import { goesBefore, priorityOf } from '../../framework/nominations.ts';
import type { Plugin } from '../../framework/plugin.ts';
import type { Rejection, Shortfall } from '../../framework/rejection.ts';
import type { NodeTable } from '../../nodes/node-table.ts';
import { type Requests, computePodRequests } from '../../nodes/pod-requests.ts';
import { isPreempted } from '../../nodes/preempted.ts';
import { type ScoringStrategy, defaultResources, strategyScore } from './scoring-strategy.ts';

export interface NodeResourcesFitArgs {
  readonly scoringStrategy?: ScoringStrategy | undefined;
  /** Extended resources that the filter does not check, because another component manages them. */
  readonly ignoredResources?: readonly string[] | undefined;
  /**
   * Groups of extended resources that the filter does not check. A group is the part of a resource name before the
   * slash.
   */
  readonly ignoredResourceGroups?: readonly string[] | undefined;
}

const defaultStrategy: ScoringStrategy = { type: 'LeastAllocated', resources: defaultResources };

/**
 * Checks a node's free resources and pod limit against `requests`.
 * @returns a rejection that lists the shortfalls, or undefined if the requests fit
 */
function lackOf(requests: Requests, nodes: NodeTable, row: number): Rejection | undefined {
  const full = nodes.podCount(row) >= nodes.podCapacity(row);
  let shortfalls: Shortfall[] | undefined;
  let resolvable = true;
  for (const [resource, amount] of requests) {
    if (amount === 0) continue;
    const column = nodes.resource(resource);
    const allocatable = column?.allocatable[row] ?? 0;
    const missing = amount - (allocatable - (column?.requested[row] ?? 0));
    // DynamicResources checks a resource that a DeviceClass backs, unless the node offers it through a device plugin.
    if (missing <= 0 || (allocatable === 0 && nodes.devices.inventory.classBacking(resource))) continue;
    (shortfalls ??= []).push({ resource, missing });
    resolvable &&= amount <= allocatable;
  }
  if (!full && !shortfalls) return undefined;
  const reasons = (shortfalls ?? []).map(({ resource }) => `Insufficient ${resource}`);
  return { reasons: full ? ['Too many pods', ...reasons] : reasons, resolvable, shortfalls: shortfalls ?? [] };
}

/** Returns true if `requests` would fit on the node after `pod` preempted the lower-priority pods there. */
function couldFreeCapacity(pod: Pod, requests: Requests, nodes: NodeTable, row: number): boolean {
  if (pod.spec.preemptionPolicy === 'Never') return false;
  const lower = [...nodes.podsOn(row)].filter((place) => priorityOf(place.pod) < priorityOf(pod));
  if (lower.length === 0 || nodes.podCount(row) - lower.length >= nodes.podCapacity(row)) return false;
  return (lackOf(requests, nodes, row)?.shortfalls ?? []).every(
    ({ resource, missing }) =>
      lower.reduce((sum, place) => sum + (place.requests.requests.get(resource) ?? 0), 0) >= missing,
  );
}

export function nodeResourcesFit(args: NodeResourcesFitArgs = {}): Plugin<Requests, Requests> {
  const { scoringStrategy = defaultStrategy, ignoredResources = [], ignoredResourceGroups = [] } = args;
  const isIgnored = (resource: string): boolean =>
    resource.includes('/') &&
    (ignoredResources.includes(resource) || ignoredResourceGroups.includes(resource.split('/')[0] ?? ''));
  const ignoresSome = ignoredResources.length + ignoredResourceGroups.length > 0;
  const wantedOf = (pod: Pod): Requests => {
    const { requests } = computePodRequests(pod);
    return ignoresSome ? new Map([...requests].filter(([resource]) => !isIgnored(resource))) : requests;
  };
  /** Returns the pod's requests plus the requests of the nominated pods of equal or higher priority. */
  const wantedBeside = (pod: Pod, nominated: readonly Pod[] = []): Requests => {
    const sums = new Map(wantedOf(pod));
    for (const other of nominated.filter((one) => goesBefore(one, pod))) {
      const { requests } = computePodRequests(other);
      for (const [resource, amount] of sums) if (amount > 0) sums.set(resource, amount + (requests.get(resource) ?? 0));
    }
    return sums;
  };
  const nodeHasCapacity: NodeHint = (pod, { node }, nodes) => {
    const row = nodes.rowOf(node.metadata.name);
    if (row === undefined) return false;
    return !lackOf(wantedOf(pod), nodes, row) || couldFreeCapacity(pod, wantedOf(pod), nodes, row);
  };
  const podFreedCapacity: QueueingHint<'podRemoved'> = (pod, event, nodes) => {
    const row = nodes.rowOf(event.node);
    if (row === undefined) return false;
    if (!lackOf(wantedOf(pod), nodes, row) && !lackOf(wantedBeside(pod, event.nominated), nodes, row)) return true;
    // Requeue the pod if the last victim on its nominated node has terminated and the pod still does not fit. It must
    // preempt again, on this node or another.
    const isNominated = pod.status?.nominatedNodeName === event.node;
    if (isNominated && ![...nodes.podsOn(row)].some((place) => isPreempted(place.pod))) return true;
    // Removing a lower-priority pod does not improve the chances of preemption, because that pod could already have
    // been preempted.
    return priorityOf(event.pod) >= priorityOf(pod) && couldFreeCapacity(pod, wantedOf(pod), nodes, row);
  };

  return {
    name: 'NodeResourcesFit',
    events: {
      nodeAdded: nodeHasCapacity,
      nodeAllocatableChanged: nodeHasCapacity,
      podRemoved: podFreedCapacity,
      devicesChanged: (pod, _event, { devices }) =>
        [...wantedOf(pod).keys()].some((resource) => devices.inventory.classBacking(resource)),
    },
    signature: (pod) => computePodRequests(pod).key,
    preFilter: (pod) => ({ outcome: 'filter', state: wantedOf(pod) }),
    filter: (_pod, nodes, row, requests) => lackOf(requests, nodes, row),
    preScore: (pod) => ({ outcome: 'score', state: computePodRequests(pod).scoringRequests }),
    score: (_pod, nodes, row, requests) => strategyScore(scoringStrategy, nodes, row, requests),
  };
}
