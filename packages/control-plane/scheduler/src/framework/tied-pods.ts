/**
 * Chooses nodes for the first pod of a group whose other pods must follow it, because of a claim or an affinity.
 *
 * Each choice costs an attempt for the whole group, so nodes that are alike are tried only once. Two nodes have the same
 * *topology* if the other pods can follow to the same further nodes. After a node has failed, another with the same
 * topology is tried only if it holds more of the pods itself.
 */
import type { Pod, PodGroup } from '@flotilla/api';
import { topologyKeyOf } from '../nodes/group-table.ts';
import type { NodeTable } from '../nodes/node-table.ts';
import { computePodRequests } from '../nodes/pod-requests.ts';

interface Members {
  readonly group: PodGroup;
  readonly pods: readonly Pod[];
}

const deviceClaimsOf = ({ spec }: Pod): readonly string[] =>
  (spec.resourceClaims ?? []).flatMap(({ resourceClaimName }) => resourceClaimName ?? []);
const volumeClaimsOf = ({ spec }: Pod): readonly string[] =>
  (spec.volumes ?? []).flatMap(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName ?? []);
const affinityKeysOf = ({ spec }: Pod): readonly string[] =>
  (spec.affinity?.podAffinity?.requiredDuringSchedulingIgnoredDuringExecution ?? []).map((term) => term.topologyKey);
const hasRepeats = (names: readonly string[]): boolean => new Set(names).size < names.length;

/** Returns a function that describes a node's topology, or undefined if the pods are independent. */
function topologyFor({ group, pods }: Members, nodes: NodeTable): ((row: number) => string) | undefined {
  const sharesDevices = hasRepeats(pods.flatMap(deviceClaimsOf));
  const sharesVolumes = hasRepeats(pods.flatMap(volumeClaimsOf));
  const keys = new Set<string | undefined>(pods.flatMap(affinityKeysOf));
  if (!sharesDevices && !sharesVolumes && keys.size === 0) return undefined;
  keys.add(topologyKeyOf(group));
  // A volume's topology may use any label.
  const labelsOf = (row: number): readonly string[] =>
    Object.entries(nodes.node(row).metadata.labels ?? {}).flatMap(([key, value]) =>
      sharesVolumes || keys.has(key) ? `${key}=${value}` : [],
    );
  const networkedDevicesOf = (row: number): readonly string[] =>
    nodes.devices.inventory
      .offerOn(nodes.node(row))
      .parts.flatMap((part) => (part[0]?.reach.nodeName ? [] : `${part[0]?.id}+${part.length}`));
  const ties: (readonly string[])[] = [];
  const nodeCounts = new Map<string, number>();
  for (const row of nodes.rows()) {
    ties[row] = [...labelsOf(row), ...(sharesDevices ? networkedDevicesOf(row) : [])];
    for (const tie of ties[row]) nodeCounts.set(tie, (nodeCounts.get(tie) ?? 0) + 1);
  }
  // What only one node has, such as its hostname, leads to no further node.
  return (row) => (ties[row] ?? []).filter((tie) => nodeCounts.get(tie) !== 1).join(' ');
}

/** Returns a function that computes an upper limit on the number of the pods that a node's free resources hold. */
function roomFor(pods: readonly Pod[], nodes: NodeTable): (row: number) => number {
  const all = pods.map((pod) => computePodRequests(pod).requests);
  const smallest = [...(all[0]?.keys() ?? [])].map((resource) => ({
    column: nodes.resource(resource),
    amount: all.reduce((least, requests) => Math.min(least, requests.get(resource) ?? 0), Infinity),
  }));
  return (row) =>
    smallest.reduce(
      (least, { column, amount }) => {
        const allocatable = column?.allocatable[row] ?? 0;
        const free = allocatable - (column?.requested[row] ?? 0);
        return allocatable === 0 || amount === 0 ? least : Math.min(least, Math.floor(free / amount));
      },
      Math.min(pods.length, nodes.podCapacity(row) - nodes.podCount(row)),
    );
}

/**
 * Yields the rows to try, those with the most room first. Yields none if the pods are independent.
 * @param countFitting returns how many of the pods fit on one node together
 */
export function* firstRowsOfTied(
  members: Members,
  nodes: NodeTable,
  countFitting: (row: number) => number,
): Generator<number> {
  const topologyOf = topologyFor(members, nodes);
  if (!topologyOf) return;
  const roomOn = roomFor(members.pods, nodes);
  const ranked = [...nodes.rows()].map((row) => ({ row, room: roomOn(row) })).sort((a, b) => b.room - a.room);
  const mostTried = new Map<string, number>();
  for (const { row, room } of ranked) {
    const topology = topologyOf(row);
    const most = mostTried.get(topology) ?? 0;
    const count = room > most ? countFitting(row) : 0;
    if (count <= most) continue;
    mostTried.set(topology, count);
    yield row;
  }
}
