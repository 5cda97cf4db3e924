/**
 * Handles `init` or `join` on a machine that is already set up. The machine is started regardless of the cluster's
 * condition, and nothing is rolled back on failure.
 */
import { readFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { errorMessageOf } from '@flotilla/base';
import {
  type MachineRecord,
  adminCredential,
  authorityHash,
  certificateFiles,
  rememberApiServers,
  waitUntil,
  writeMachineRecord,
} from '@flotilla/cluster';
import { readApiServers, splitHostPort } from '@flotilla/api-client/daemon';
import { type ClusterClients, findServer, withClients } from '../clients/clients.ts';
import { type CheckedConfig, acceptConfig } from '../config/accepted-config.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { readDatastore } from '../datastore.ts';
import { listMembers } from '../membership/members.ts';
import { labelServer } from '../clients/server-label.ts';
import { describeLostData, isMemberRemoved } from '../supervisor/read-spec.ts';
import { awaitProcesses } from '../supervisor/readiness.ts';
import type { MachineService } from '../supervisor/service.ts';
import { enrollNode } from '../trust/enrollment.ts';
import { publishStatusReport } from '../trust/objects.ts';
import { throwOnProblems } from './preflight.ts';
import type { MachineRequest } from './request.ts';

type Resuming = MachineContext & { readonly service: MachineService; readonly config: CheckedConfig | undefined };

const removedText = 'this server was removed from its cluster: `flotilla leave` cleans it, and it can then join again';

/**
 * Starts a machine that is already set up. The servers in a join string are added to the machine's list of known
 * servers, so that it can find a cluster whose addresses have changed.
 */
export async function resumeMachine(record: MachineRecord, request: MachineRequest, context: Resuming): Promise<void> {
  const { state, service, report } = context;
  const authority = readFileSync(certificateFiles(state.pki, 'ca').certificate, 'utf8');
  throwOnProblems(isMemberRemoved(state, record) ? [removedText] : []);
  const datastore = request.type === 'init' ? request.datastore : undefined;
  if (datastore && !readDatastore(state))
    await (await import('./datastore-move.ts')).moveToDatastore(datastore, record, context);
  const known = readApiServers(state.apiServers);
  if (request.type === 'join') {
    const isOurs = request.join.caHash === authorityHash(authority);
    throwOnProblems(isOurs ? [] : ['this machine belongs to another cluster: `flotilla leave` that one first']);
    // A server leaves the virtual address out of its saved list of API servers, because it also uses that list to find
    // the store, and no store member listens on that address.
    const isUsable = (server: string): boolean =>
      record.role === 'worker' || splitHostPort(server).host !== record.settings.virtualAddress;
    rememberApiServers(state.apiServers, request.join.servers.filter(isUsable));
  }
  const hasChanged = !isDeepStrictEqual(record, requireRecord(state));
  if (hasChanged) writeMachineRecord(state, record);
  report(`resuming ${record.role} ${record.nodeName}`);
  const loss = describeLostData(state, record);
  if (loss) report(`${loss.cause}: ${loss.remedy}`);
  const hasNewConfig = acceptConfig(state, context.config);
  await service.start({
    restart: hasChanged || hasNewConfig || readApiServers(state.apiServers).length > known.length,
  });
  try {
    await Promise.all([renewIdentity(request, authority, context), awaitProcesses(context)]);
    // A Node that was deleted has registered again without its labels.
    await labelServer(requireRecord(state), context);
    // After a move to etcd, `flotilla status` would keep showing the last report of the old store's members.
    if (datastore)
      await withClients(context, record, ({ api }) => publishStatusReport(api, 'members', '[]', context.signal));
  } catch (error) {
    if ((await service.problem()) !== undefined || context.signal.aborted) throw error;
    report(`${errorMessageOf(error)}; Flotilla keeps running, and its logs are ${state.log('*')}`);
  }
}

/**
 * Enrolls the node again if the cluster rejects its certificate, either because the certificate has expired or because
 * a restore has lost the node's identity.
 */
async function renewIdentity(request: MachineRequest, authority: string, context: Resuming): Promise<void> {
  const { state, signal, waits } = context;
  let server = '';
  await waitUntil(context, async () => void (server = await findServer(context, requireRecord(state))));
  const record = requireRecord(state);
  const { nodeName } = record;
  const isMember = async ({ store }: ClusterClients) =>
    !store || (await listMembers(store)).some(({ name }) => name === nodeName);
  if (record.role === 'server' && !(await withClients(context, record, isMember))) throwOnProblems([removedText]);
  const token = request.type === 'join' && request.join.role === 'worker' ? request.join.token : undefined;
  const credential = token === undefined ? adminCredential(state) : { token };
  await enrollNode({ server: `https://${server}`, authority, credential, nodeName, state, signal, waits });
}
