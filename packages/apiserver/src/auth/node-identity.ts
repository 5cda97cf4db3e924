/** Kubelets as users: `system:node:NAME`, in the group of the nodes. */
import type { User } from '../request/user.ts';

const userPrefix = 'system:node:';
export const nodesGroup = 'system:nodes';

/** The node that a user speaks for. */
export function nodeNameOf({ name, groups }: User): string | undefined {
  if (!groups.includes(nodesGroup) || !name.startsWith(userPrefix)) return undefined;
  return name.slice(userPrefix.length) || undefined;
}

/** Whether this is a kubelet's credential without a node name. The rules for single nodes could not restrict it. */
export function isNamelessNode({ name, groups }: User): boolean {
  return name === userPrefix && groups.includes(nodesGroup);
}
