/** Finds and describes the PersistentVolumeClaims whose data is on a node that is about to be removed. */
import { type PersistentVolume, directoryOnNode, everyNode, nodeOfVolume, persistentVolumes } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import type { QuietContext } from './context.ts';

/**
 * Shows a warning and asks the user whether to continue.
 * @param warning sentences that describe what would happen
 * @throws OperatingError `NOT_CONFIRMED` if the user does not confirm
 */
export type Confirm = (warning: string) => Promise<void>;

/**
 * Returns the bound claims that have data on the node, as `namespace/name`. This works with a node's own credential.
 */
export async function claimsOnNode(
  { api, signal }: Omit<QuietContext, 'clock'>,
  node: string,
): Promise<readonly string[]> {
  const { items } = await api.resource(persistentVolumes).list({ signal });
  const isOnNode = (volume: PersistentVolume): boolean =>
    nodeOfVolume(volume) === everyNode
      ? directoryOnNode(volume, node)?.wasCreated === true
      : nodeOfVolume(volume) === node;
  return items
    .filter((volume) => volume.status?.phase === 'Bound' && isOnNode(volume))
    .map(({ spec: { claimRef } }) => nameKey({ namespace: claimRef?.namespace, name: claimRef?.name ?? '' }))
    .sort();
}

/** Returns the lines of a warning that these claims would lose access to their data, or none if there are no claims. */
export function describeStranding(node: string, claims: readonly string[]): readonly string[] {
  if (claims.length === 0) return [];
  return [
    `These claims have their data on node ${node}, and their pods can't run without it:`,
    ...claims.map((claim) => `  ${claim}`),
    'The files stay on its disk. While the node is Ready, `flotilla volume move CLAIM --to NODE` moves a claim.',
    'After its removal, `flotilla volume restore CLAIM` restores one from a backup.',
  ];
}
