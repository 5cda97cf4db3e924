/**
 * Removes a node from its cluster. This file has the steps of `flotilla node remove` that are common to all types of
 * cluster.
 */
import { configMaps, nodeIdentityPlace, nodes, pods } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { type CommandContext, OperatingError } from '@flotilla/base';
import { type Confirm, claimsOnNode, describeStranding } from '@flotilla/volumes';
import { describePodLosses, drainNode, findNode } from './drain.ts';

export interface NodeRemoval {
  readonly name: string;
  /** Skips the drain of a node that is still Ready. */
  readonly force: boolean;
  /** Asks the user for confirmation before anything is changed, if `describeNodeLosses` finds something. */
  readonly confirm: Confirm;
}

/** Access to the store member that may be running on the node's machine. */
export interface NodeMember {
  exists(): Promise<boolean>;
  /** Rejects if the store cannot safely lose this member. */
  checkRemoval(): Promise<void>;
  /** Removes the member from the store. Does nothing if there is no such member. */
  remove(): Promise<void>;
}

/**
 * Drains a node, then removes its store member, its Node object and its identity. Remaining pods, including StatefulSet
 * pods, are force-deleted, because the user has declared the machine gone. Errors from `member` are rethrown.
 * @throws OperatingError `NODE_NOT_FOUND` if there is no such node, `NOT_CONFIRMED` if the user declines, or
 *   `NOT_READY` if the drain fails
 */
export async function removeNode(
  api: ApiClient,
  { name, force, confirm, member }: NodeRemoval & { readonly member?: NodeMember | undefined },
  context: CommandContext,
): Promise<void> {
  const { signal } = context;
  const node = await findNode(api, name, signal);
  const hasMember = (await member?.exists()) ?? false;
  if (!node && !hasMember) {
    // Release the node name even though no such node exists, because an interrupted `flotilla join` may have reserved
    // the name without creating a Node.
    await revokeNode(api, name);
    throw new OperatingError('NODE_NOT_FOUND', `there is no node ${name}: see \`flotilla get nodes\``);
  }
  await member?.checkRemoval();
  await confirmNodeLosses(api, { name, confirm }, signal);
  if (!force) await drainNode(api, name, context);
  await member?.remove();
  await revokeNode(api, name);
  await deletePodsOn(api, name, signal);
}

/** Returns the lines of a warning about the claims, pods and `emptyDir` volumes that a node's removal would cost. */
export async function describeNodeLosses(
  api: ApiClient,
  name: string,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const claims = await claimsOnNode({ api, signal }, name);
  return [...describeStranding(name, claims), ...(await describePodLosses(api, name, signal))];
}

/** Asks one question about everything that a node's removal would cost, unless it costs nothing. */
export async function confirmNodeLosses(
  api: ApiClient,
  { name, confirm }: Omit<NodeRemoval, 'force'>,
  signal: AbortSignal,
): Promise<void> {
  const losses = await describeNodeLosses(api, name, signal);
  if (losses.length > 0) await confirm(losses.join('\n'));
}

/**
 * Deletes a Node and its identity ConfigMap, if they exist. From then on the node's keys are rejected, and its name can
 * be reused.
 */
export async function revokeNode(api: ApiClient, name: string): Promise<void> {
  await unlessNotFound(api.resource(nodes).delete({ name }));
  await unlessNotFound(api.resource(configMaps).delete(nodeIdentityPlace(name)));
}

/** Force-deletes the pods of a removed node, without waiting for its kubelet. */
export async function deletePodsOn(api: ApiClient, nodeName: string, signal: AbortSignal): Promise<void> {
  const { items } = await api.resource(pods).list({ fieldSelector: `spec.nodeName=${nodeName}`, signal });
  for (const { metadata } of items) {
    const now = { gracePeriodSeconds: 0, preconditions: { uid: metadata.uid ?? '' } };
    await unlessNotFound(api.resource(pods).delete(metadata, now, { signal }));
  }
}
