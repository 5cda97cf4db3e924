/** Chooses nodes for the first pod of a group whose other pods must follow it, because of a claim or an affinity. */
import type { Pod } from '@flotilla/api';
import type { NodeTable } from '../nodes/node-table.ts';
import { computePodRequests } from '../nodes/pod-requests.ts';
import type { PluginRejection } from './rejection.ts';

/** Each node costs an attempt for the whole group. */
const rowsMax = 16;

const claimsOf = ({ spec }: Pod): readonly string[] => [
  ...(spec.resourceClaims ?? []).flatMap(({ resourceClaimName: name }) => (name ? `devices/${name}` : [])),
  ...(spec.volumes ?? []).flatMap(({ persistentVolumeClaim: pvc }) => (pvc ? `volume/${pvc.claimName}` : [])),
];

function areTied(pods: readonly Pod[]): boolean {
  const claims = pods.flatMap(claimsOf);
  return (
    new Set(claims).size < claims.length ||
    pods.some(({ spec }) => spec.affinity?.podAffinity?.requiredDuringSchedulingIgnoredDuringExecution)
  );
}

/** Returns the feasible rows with room for the most copies of the first pod, or none if the pods are independent. */
export function firstRowsOfTied(
  pods: readonly Pod[],
  nodes: NodeTable,
  prepareCheck: () => (row: number) => PluginRejection | undefined,
): readonly number[] {
  if (!pods[0] || !areTied(pods)) return [];
  const rejects = prepareCheck();
  const requests = [...computePodRequests(pods[0]).requests].filter(([, amount]) => amount > 0);
  const copiesOn = (row: number): number =>
    requests.reduce((least, [resource, amount]) => {
      const column = nodes.resource(resource);
      const allocatable = column?.allocatable[row] ?? 0;
      return allocatable === 0 ? least : Math.min(least, (allocatable - (column?.requested[row] ?? 0)) / amount);
    }, pods.length);
  const ranked = [...nodes.rows()].map((row) => ({ row, copies: copiesOn(row) })).sort((a, b) => b.copies - a.copies);
  const rows: number[] = [];
  for (const { row } of ranked) if (!rejects(row) && rows.push(row) === rowsMax) break;
  return rows;
}
