/** Explains why a PodGroup can't be placed: how many of its pods fit, and what the next one lacks. */
import { type Pod, isFinished, isTerminating, pods as podKind } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { seededRandomness } from '@flotilla/base';
import { GroupCycle, type GroupDemand, type GroupResult } from '../framework/group-cycle.ts';
import { type Profile, gateOf } from '../framework/profile.ts';
import { SchedulingCycles } from '../framework/scheduling-cycle.ts';
import { groupKeyOf, minCountOf, topologyKeyOf } from '../nodes/group-table.ts';
import { type ClusterSnapshot, buildNodeTable, collectNominations, objectsOf } from './snapshot.ts';

/** Returns the message for the pods of a group that does not fit, and advice on how to make the next pod fit. */
export function describeMiss(
  { group, needed }: GroupDemand,
  { places, miss, domain }: GroupResult,
): { readonly message: string; readonly hint: string | undefined } {
  const more = needed < minCountOf(group) ? ' more' : '';
  const where = domain === undefined ? '' : ` on the nodes with one value of ${topologyKeyOf(group)}`;
  const fit = `${places.length} ${places.length === 1 ? 'fits' : 'fit'}${domain === undefined ? '' : ` in ${domain}`}`;
  const count = `PodGroup ${keyOf(group)} needs ${needed}${more} ${needed === 1 ? 'pod' : 'pods'}${where}, and ${fit}.`;
  return { message: miss ? `${count} For the next one, ${miss.diagnosis.message}` : count, hint: miss?.hint };
}

/** Returns the sentence for a group that has too few pods for an attempt. */
export const describeLackOfPods = ({ group, needed, pods }: GroupDemand): string =>
  `PodGroup ${keyOf(group)} waits until ${needed} pods are ready to be scheduled, and has ${pods.length}.`;

/** Explains the group of a pending pod. Returns undefined if the pod is scheduled alone. */
export function explainGroup(pod: Pod, snapshot: ClusterSnapshot, profile: Profile): string | undefined {
  const nodes = buildNodeTable(snapshot);
  const group = nodes.groups.of(pod);
  if (!group || pod.spec.nodeName) return undefined;
  const nominations = collectNominations(snapshot);
  const cycles = new SchedulingCycles({ nodes, profile, nominations, randomness: seededRandomness(1) });
  const cycle = new GroupCycle({ nodes, profile, nominations, cycles });
  if (!cycle.isEnabled || cycle.lacking(group) <= 0) return undefined;
  const isReady = (one: Pod): boolean =>
    !one.spec.nodeName && !isFinished(one) && !isTerminating(one) && gateOf(one, profile) === undefined;
  const pods = objectsOf(snapshot, podKind).filter((one) => groupKeyOf(one) === keyOf(group) && isReady(one));
  const demand = { group, pods, needed: cycle.needed(group, pod, Math.max(1, pods.length)) };
  if (pods.length < demand.needed) return describeLackOfPods(demand);
  const result = cycle.place(demand);
  if (result.fits) return `${describeMiss(demand, { ...result, miss: undefined }).message.slice(0, -1)} now.`;
  const { message, hint } = describeMiss(demand, result);
  return hint === undefined ? message : `${message} ${hint}`;
}
