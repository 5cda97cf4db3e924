/**
 * The plugins that check one pod against its PodGroup. `framework/group-cycle.ts` places a group's pods together, if
 * their profile has GangScheduling.
 */
import { keyOf } from '@flotilla/api-client';
import { priorityOf } from '../../framework/nominations.ts';
import type { Plugin, PreFilterResult } from '../../framework/plugin.ts';
import { groupKeyOf, topologyKeyOf } from '../../nodes/group-table.ts';

const skip = { outcome: 'skip' } as const;
const reject = (reason: string): PreFilterResult<never> => ({
  outcome: 'reject',
  rejection: { reasons: [reason], resolvable: false },
});

export const gangScheduling: Plugin = {
  name: 'GangScheduling',
  // The scheduler retries a group's pods when the PodGroup changes.
  events: {},
  preFilter(pod, { groups }) {
    const key = groupKeyOf(pod);
    if (key === undefined) return skip;
    const group = groups.byKey.get(key);
    if (!group) return reject(`PodGroup ${key} does not exist`);
    const { priority = 0 } = group.spec;
    if (priorityOf(pod) !== priority) {
      return reject(
        `all pods in a single pod group should have the same priority as the pod group's priority, got ${priorityOf(pod)} and ${priority}`,
      );
    }
    const [other] = groups.placed(key);
    const [own, others] = [pod.spec.schedulerName, (other?.pod ?? pod).spec.schedulerName];
    if (own === others) return skip;
    return reject(
      `all pods in a single pod group should have the same .spec.schedulerName set, got: "${own}" and "${others}"`,
    );
  },
};

/** Keeps the pods of a group with a topology constraint on nodes that have the same value of its label. */
export const topologyPlacement: Plugin = {
  name: 'TopologyPlacementGenerator',
  events: {
    nodeAdded: () => true,
    nodeLabelsChanged: () => true,
    podRemoved: (pod, event) => groupKeyOf(pod) === groupKeyOf(event.pod),
  },
  preFilter(pod, nodes) {
    const group = nodes.groups.of(pod);
    const label = group && topologyKeyOf(group);
    if (!group || label === undefined) return skip;
    const domains = nodes.rowsByLabel(label);
    if (domains.size === 0) return reject(`no node has the label ${label}, which PodGroup ${keyOf(group)} requires`);
    let domain = nodes.groups.triedDomain;
    for (const { row } of nodes.groups.placed(keyOf(group))) {
      if (!nodes.isCandidate(row)) continue;
      domain = nodes.node(row).metadata.labels?.[label];
      if (domain === undefined)
        return reject(`node ${nodes.nameOf(row)} has a pod of the group, but not the label ${label}`);
      break;
    }
    const rows = domain === undefined ? [...domains.values()].flat() : (domains.get(domain) ?? []);
    return { outcome: 'filter', state: undefined, rows };
  },
};
