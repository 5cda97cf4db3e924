/** Contains the steps that are specific to `flotilla join`, and are not shared with `init`. */
import { dirname } from 'node:path';
import { type Node, configMaps, nodes, serverLabel } from '@flotilla/api';
import { type ApiClient, createApiClient } from '@flotilla/api-client';
import { OperatingError, assert, silentLogger } from '@flotilla/base';
import {
  type ClusterSettings,
  type MachineRecord,
  type Round,
  adminCredential,
  certificateFiles,
  findLastingProblem,
  forgetApiServer,
  loadComponent,
  planComponents,
  rememberApiServers,
  startComponent,
  waitUntil,
  writeKeyFile,
  writeMachineRecord,
} from '@flotilla/cluster';
import { splitHostPort } from '@flotilla/api-client/daemon';
import { removeTree } from '@flotilla/linux';
import type { PodNetwork } from '@flotilla/network';
import { type ClusterClients, findServer, withClients, withNodeClient } from '../clients/clients.ts';
import { isTransient, retryWhileUnavailable } from '../retry.ts';
import { joinDisagreements, sharedSettings } from '../config/agreement.ts';
import type { MachineContext } from '../context.ts';
import { readDatastore } from '../datastore.ts';
import { addLearner, listMembers, withMembersLock } from '../membership/members.ts';
import { machineCatalog } from '../plan/catalog.ts';
import { machinePorts } from '../spec.ts';
import { hasNodeRun, ownMember, readMachineSpec } from '../supervisor/read-spec.ts';
import { chooseAddress } from '../system/addresses.ts';
import { type ClusterInfo, flotillaConfig } from '../trust/cluster-info.ts';
import { fetchClusterKeys } from '../trust/cluster-keys.ts';
import { discoverCluster, mayBeFirewalled } from '../trust/discovery.ts';
import { enrollJoiningNode } from '../trust/enrollment.ts';
import { httpsCall } from '../trust/https-call.ts';
import { apiServers } from '../trust/tokens.ts';
import { checkBesideVirtualAddress } from './addresses.ts';
import {
  adviseOpeningHere,
  adviseOpeningServer,
  readFirewallSite,
  wantedPodNetwork,
  withAdvice,
} from './firewall-advice.ts';
import { refuseOldServers } from '../version-check.ts';
import {
  clockProblems,
  memberPorts,
  overlapProblems,
  peerReachProblems,
  portProblems,
  throwOnProblems,
  storeReachProblems,
} from './preflight.ts';
import { type JoinRequest, newRecord } from './request.ts';
import { detectNat, natProblems } from './nat.ts';
import { type CheckedConfig, readAcceptedConfig } from '../config/accepted-config.ts';

/**
 * The file that holds this machine's claim: a random secret to which a server's join token is bound at its first use.
 * The file is outside the state directory, so that the token still works after a failed join has been undone.
 */
export const claimFile = '/run/flotilla-server-token.claim';

export interface CheckedJoin {
  readonly cluster: ClusterInfo;
  readonly record: MachineRecord;
}

/**
 * Discovers the cluster and checks that this machine can join it, without changing anything. A joining server can read
 * the cluster's address ranges only after it has the cluster's keys, so `obtainCredentials` checks the ranges for
 * servers.
 * @param earlier the machine record from a previous attempt that was killed
 */
export async function checkJoin(
  request: JoinRequest,
  context: MachineContext & { readonly config?: CheckedConfig | undefined },
  earlier?: MachineRecord,
): Promise<CheckedJoin> {
  const { clock, signal, report } = context;
  const cluster = await retryWhileUnavailable(context, () => discoverCluster(request.join, { signal })).catch(
    async (error: unknown) => {
      throw mayBeFirewalled(error)
        ? await withServerAdvice(error, request, wantedPodNetwork(context.config?.config))
        : error;
    },
  );
  report(`found the cluster at ${cluster.server}, and verified its CA`);
  await refuseOldServers([new URL(cluster.server).host], cluster.authority);
  const skewMs = await retryWhileUnavailable(context, () => measureClockSkew(cluster, context));
  throwOnProblems(clockProblems(clock.wallMs(), skewMs));
  const isExternal = request.join.externalServers?.some((one) => cluster.server === `https://${one}`) === true;
  const fresh = earlier ?? (await newRecord(request, context, new URL(cluster.server).hostname));
  const record = await retryWhileUnavailable(context, () => detectNat(fresh, { ...cluster, isExternal }, context));
  if (record.role === 'server') return { cluster, record };
  const api = createApiClient({
    transport: 'rest',
    server: cluster.server,
    tls: { ca: cluster.authority },
    token: request.join.token,
  });
  const settings = await retryWhileUnavailable(context, () => checkedSettings(api, context)).finally(() => api.close());
  await checkBesideVirtualAddress({ ...record, settings }, context);
  return { cluster, record: { ...record, settings } };
}

/**
 * Returns how many milliseconds this machine's clock is ahead of the server's. The response time of a slow server is
 * not counted as skew.
 */
async function measureClockSkew(
  { server, authority }: ClusterInfo,
  { clock, signal }: MachineContext,
): Promise<number> {
  const sentMs = clock.wallMs();
  const { dateMs = sentMs } = await httpsCall({ url: `${server}/livez`, authority, signal });
  return Math.min(Math.max(dateMs, sentMs), clock.wallMs()) - dateMs;
}

async function withServerAdvice(
  error: unknown,
  { address: given, join }: JoinRequest,
  podNetwork: PodNetwork,
): Promise<unknown> {
  const peer = new URL(`https://${join.servers[0]}`).hostname;
  // If this machine's address cannot be determined, the error is returned without advice, because the firewall commands
  // need that address.
  return chooseAddress({ given, peer }).then(
    ({ address }) => withAdvice(error, adviseOpeningServer(address, podNetwork)),
    () => error,
  );
}

async function checkedSettings(api: ApiClient, { state, signal }: MachineContext): Promise<ClusterSettings> {
  const {
    podCidr,
    serviceCidr,
    virtualAddress = '',
  } = (await api.resource(configMaps).get(flotillaConfig, { signal })).data ?? {};
  if (podCidr === undefined || serviceCidr === undefined) {
    throw new OperatingError(
      'NOT_JOINABLE',
      `the ConfigMap kube-system/${flotillaConfig.name} lacks the cluster's ranges`,
    );
  }
  const settings = { podCidr, serviceCidr, ...(virtualAddress !== '' && { virtualAddress }) };
  // Skip the overlap check if an earlier join attempt ran the node, which added routes for the cluster's own IP ranges.
  if (!hasNodeRun(state)) throwOnProblems(await overlapProblems(settings));
  return settings;
}

/**
 * Obtains the node's certificate and, on a server, the cluster's keys.
 * @returns the machine record, completed with the cluster's settings
 */
export async function obtainCredentials(
  { join }: JoinRequest,
  checked: CheckedJoin,
  context: MachineContext,
): Promise<MachineRecord> {
  const { state, signal, waits, report } = context;
  const { cluster, record } = checked;
  const node = { ...cluster, nodeName: record.nodeName, state, signal, waits };
  rememberApiServers(state.apiServers, [...(record.isBehindNat ? (join.externalServers ?? []) : []), ...join.servers]);
  if (record.role === 'worker') {
    await writeKeyFile(certificateFiles(state.pki, 'ca').certificate, cluster.authority);
    await enrollJoiningNode({ ...node, credential: { token: join.token } });
    report(`node ${record.nodeName} has its certificate`);
    return record;
  }
  await retryWhileUnavailable(context, () => fetchClusterKeys({ ...node, join, claimFile }));
  report("fetched the cluster's keys");
  await issueCertificates(record, context);
  const settings = await retryWhileUnavailable(context, () =>
    withClients(context, record, ({ api }) => checkedSettings(api, context)),
  );
  await checkBesideVirtualAddress({ ...record, settings }, context);
  const host = await retryWhileUnavailable(context, () => findServerAddress(cluster, { ...record, settings }, context));
  if (!readDatastore(state)) {
    const closed = await storeReachProblems(host);
    const advice =
      closed.length > 0 ? adviseOpeningServer(record.address, wantedPodNetwork(readAcceptedConfig(state))) : [];
    throwOnProblems([...(await portProblems(memberPorts)), ...closed, ...advice]);
  }
  await enrollJoiningNode({ ...node, credential: adminCredential(state) });
  return { ...record, settings };
}

/**
 * Replaces the virtual address with the servers' real addresses in this machine's list of API servers. A server also
 * uses that list to find the store, and no store member listens on the virtual address.
 * @returns the real address of one of the cluster's servers
 */
async function findServerAddress(
  cluster: ClusterInfo,
  record: MachineRecord,
  context: MachineContext,
): Promise<string> {
  const [found, { virtualAddress }] = [new URL(cluster.server).hostname, record.settings];
  if (virtualAddress === undefined) return found;
  const servers = (await withClients(context, record, ({ api }) => apiServers(api))) ?? [];
  rememberApiServers(context.state.apiServers, servers);
  forgetApiServer(context.state.apiServers, `${virtualAddress}:${machinePorts.api}`);
  return found === virtualAddress ? splitHostPort(await findServer(context, record)).host : found;
}

/**
 * Checks that this machine agrees with a server on the settings that must be the same on all machines. Call it after
 * the node has its certificate, because a bootstrap token is not allowed to list Nodes.
 * @throws OperatingError `PREFLIGHT_FAILED` if a setting differs
 */
export async function checkSharedSettings(record: MachineRecord, context: MachineContext): Promise<void> {
  const { state, signal } = context;
  let servers: readonly Node[] = [];
  const listServers = (api: ApiClient) => api.resource(nodes).list({ labelSelector: serverLabel, signal });
  await waitUntil(context, async () => void (servers = (await withNodeClient(context, record, listServers)).items));
  const others = servers.filter(({ metadata }) => metadata.name !== record.nodeName);
  const disagreements = joinDisagreements(sharedSettings(await readMachineSpec(state, record)), others);
  throwOnProblems([...natProblems(record, others), ...disagreements]);
}

/**
 * Issues the server's certificates before the supervisor, which normally does that, has started. The server needs them
 * to add its store member.
 */
async function issueCertificates(record: MachineRecord, { state, clock, env }: MachineContext): Promise<void> {
  const context = { env, clock, logger: () => silentLogger, shared: {} };
  const plans = planComponents(await readMachineSpec(state, record), machineCatalog);
  for (const plan of plans.filter(({ kind }) => kind === 'certificates')) {
    await startComponent(await loadComponent(machineCatalog, plan.kind), plan, context);
  }
}

/**
 * Adds this server's member to the store as a learner, and calls `start`, which must wait until that member has
 * started.
 */
export function withLearner(record: MachineRecord, context: MachineContext, start: () => Promise<void>): Promise<void> {
  const { state, signal, report } = context;
  const addAndStart = async ({ store }: ClusterClients): Promise<void> => {
    assert(store !== undefined, 'the server has a member');
    await withMembersLock(store, async (locked) => {
      const initialCluster = await addLearner(locked, ownMember(record));
      const isDialed = async ({ measure }: Round): Promise<string | undefined> => {
        const [problem] = await peerReachProblems(record.address, signal);
        // The other store members may just be slow to connect. Time a request to the store, so that a slow store
        // extends this check's timeout.
        if (problem !== undefined) await measure(listMembers(store));
        return problem;
      };
      const problem = await findLastingProblem(context, isDialed, { stallMs: 5_000, retries: isTransient });
      if (problem !== undefined)
        throwOnProblems([problem, ...adviseOpeningHere(await readFirewallSite(record, state))]);
      await locked.checkLock();
      await removeTree(state.founded(''));
      await removeTree(dirname(state.store(record.nodeName)));
      writeMachineRecord(state, { ...record, initialCluster });
      report('joined the store as a learner');
      await start();
    });
  };
  // The retry never repeats `start`, because none of its errors count as transient.
  return retryWhileUnavailable(context, () => withClients(context, record, addAndStart));
}
