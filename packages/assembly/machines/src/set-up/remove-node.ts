/** Implements `flotilla node remove` for a cluster of machines. */
import type { ApiClient } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { CommandContext } from '@flotilla/cluster';
import { type NodeMember, type NodeRemoval, findNode, removeNode } from '@flotilla/cluster/node-lifecycle';
import { serverLabel } from '@flotilla/api';
import { withClients } from '../clients/clients.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { type StoreAdmin, checkRemoval, listMembers, removeMember } from '../membership/members.ts';
import { faultTolerance } from '../membership/voters.ts';

/**
 * Removes another machine from the cluster. Must be run on a server.
 * @throws OperatingError `NODE_NOT_FOUND`, `REMOVAL_UNSAFE`, `NOT_READY`
 */
export function removeMachine(removal: NodeRemoval, context: MachineContext): Promise<void> {
  const record = requireRecord(context.state);
  if (record.nodeName === removal.name) {
    throw new OperatingError('REMOVAL_UNSAFE', `${removal.name} is this machine: \`flotilla leave\` removes it`);
  }
  if (record.role !== 'server')
    throw new OperatingError('NOT_A_SERVER', 'this machine is a worker: run this on a server');
  return withClients(context, record, ({ api, store }) =>
    removeNode(api, { ...removal, member: store && storeMember(store, removal.name, context) }, context),
  );
}

/**
 * Removes a worker from the cluster using only the API. It is for users who have only a kubeconfig, and therefore no
 * access to the store.
 * @throws OperatingError `NOT_A_SERVER` if the node to remove is a server
 */
export async function removeWorker(api: ApiClient, removal: NodeRemoval, context: CommandContext): Promise<void> {
  const node = await findNode(api, removal.name, context.signal);
  if (node?.metadata.labels?.[serverLabel] !== undefined) {
    throw new OperatingError(
      'NOT_A_SERVER',
      `${removal.name} is a server: run this on another server, which can reach the store`,
    );
  }
  await removeNode(api, removal, context);
}

function storeMember(store: StoreAdmin, name: string, { report }: CommandContext): NodeMember {
  return {
    exists: async () => (await listMembers(store)).some((member) => member.name === name),
    checkRemoval: () => checkRemoval(store, name),
    async remove() {
      if (await removeMember(store, name)) report(faultTolerance(await listMembers(store)));
    },
  };
}
