/** Removes a node from its cluster: the steps of `flotilla node remove` that every kind of cluster shares. */
import { configMaps, nodeIdentityPlace, nodes, pods } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { type Confirm, claimsOnNode, confirmStranding } from '../volumes/stranded-claims.ts';
import type { CommandContext } from '../wait-until.ts';
import { drainNode, findNode } from './drain.ts';

export interface NodeRemoval {
  readonly name: string;
  /** Skips the drain of a node that is still Ready. */
  readonly force: boolean;
  /** Called before anything changes, if the node has the data of claims. */
  readonly confirm: Confirm;
}

/** The member of the store that a node's machine may run. */
export interface NodeMember {
  exists(): Promise<boolean>;
  /** Rejects if the store can't spare the member. */
  checkRemoval(): Promise<void>;
  /** Does nothing if there is no such member. */
  remove(): Promise<void>;
}

/**
 * Deletes the node's pods without waiting, StatefulSets' too: the user has said that the machine is gone.
 * @throws OperatingError `NODE_NOT_FOUND`, `NOT_CONFIRMED`, `NOT_READY`, and what `member` throws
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
    // A join that was killed may have bound the name.
    await revokeNode(api, name);
    throw new OperatingError('NODE_NOT_FOUND', `there is no node ${name}: see \`flotilla get nodes\``);
  }
  await member?.checkRemoval();
  await confirmStranding(confirm, name, await claimsOnNode({ api, signal }, name));
  if (!force) await drainNode(api, name, context);
  await member?.remove();
  await revokeNode(api, name);
  await deletePodsOn(api, name, signal);
}

/** Deletes a Node and its identity, if they exist. Its keys are refused from then on, and its name is free. */
export async function revokeNode(api: ApiClient, name: string): Promise<void> {
  await unlessNotFound(api.resource(nodes).delete({ name }));
  await unlessNotFound(api.resource(configMaps).delete(nodeIdentityPlace(name)));
}

/** Deletes the pods of a node that is gone, without waiting for its kubelet. */
export async function deletePodsOn(api: ApiClient, nodeName: string, signal: AbortSignal): Promise<void> {
  const { items } = await api.resource(pods).list({ fieldSelector: `spec.nodeName=${nodeName}`, signal });
  for (const { metadata } of items) {
    const now = { gracePeriodSeconds: 0, preconditions: { uid: metadata.uid ?? '' } };
    await unlessNotFound(api.resource(pods).delete(metadata, now, { signal }));
  }
}
