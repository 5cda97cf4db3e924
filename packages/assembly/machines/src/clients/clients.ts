/**
 * Opens the API and store clients for a command that runs on a machine. The clients connect directly to a server,
 * because the machine's own Flotilla processes may not be running.
 */
import { readFileSync } from 'node:fs';
import { isReason, nodes } from '@flotilla/api';
import { type ApiClient, createApiClient, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, endAll, systemClock, unlessAborted, poll, within } from '@flotilla/base';
import {
  type AdminClients,
  type MachineRecord,
  type StateDirectory,
  adminCredential,
  apiServerName,
  certificateFiles,
  nodeCertificateFile,
} from '@flotilla/cluster';
import { readApiServers, splitHostPort } from '@flotilla/api-client/daemon';
import { openStoreClient } from '@flotilla/cluster/observe';
import type { MachineContext } from '../context.ts';
import { readDatastore } from '../datastore.ts';
import type { StoreAdmin } from '../membership/members.ts';
import { machinePorts } from '../spec.ts';
import { type ApiProbe, openApiProbe } from './api-probe.ts';

export interface ClusterClients {
  /** The API client. It uses the administrator's credentials on a server, and the node's credentials on a worker. */
  readonly api: ApiClient;
  /** The store client. Undefined on a worker, and if the cluster uses an external etcd. */
  readonly store: StoreAdmin | undefined;
}

const probeTimeoutMs = 5_000;
/**
 * The response timeout for commands that are willing to wait for a slow server. It equals the API client's request
 * timeout.
 */
const slowAnswerMs = 30_000;
/**
 * The number of times that the API servers are probed before giving up. This leaves the store enough time to elect a
 * leader.
 */
const probeRounds = 4;

/**
 * Calls `use` with clients that are connected to a ready server. Other servers are preferred to this machine.
 * @throws OperatingError `CLUSTER_UNREACHABLE` if no API server is ready
 */
export async function withClients<T>(
  context: MachineContext,
  record: MachineRecord,
  use: (clients: ClusterClients, access: AdminClients['access']) => Promise<T>,
): Promise<T> {
  if (record.role === 'worker')
    return await withNodeClient(context, record, (api, access) => use({ api, store: undefined }, access));
  const { state } = context;
  const server = await findServer(context, record);
  const access = accessTo(state, server, adminCredential(state));
  const api = createApiClient({ ...access, transport: 'rest' });
  const store = openStore(context, { record, first: splitHostPort(server).host });
  try {
    return await use({ api, store }, access);
  } finally {
    await endAll([() => api.close(), () => store?.etcd.close()]);
  }
}

/** Like `withClients`, but always uses the node's credentials, even on a server, and opens no store client. */
export async function withNodeClient<T>(
  context: MachineContext,
  record: MachineRecord,
  use: (api: ApiClient, access: AdminClients['access']) => Promise<T>,
): Promise<T> {
  const pair = readFileSync(nodeCertificateFile(context.state, record.nodeName), 'utf8');
  const access = accessTo(context.state, await findServer(context, record), { cert: pair, key: pair });
  const api = createApiClient({ ...access, transport: 'rest' });
  return await use(api, access).finally(() => api.close());
}

/**
 * Returns true if the cluster still accepts this node's credential. If not, the node was removed, and its name may now
 * belong to another machine.
 */
export function hasIdentity(record: MachineRecord, context: MachineContext): Promise<boolean> {
  return withNodeClient(context, record, async (api) => {
    try {
      await unlessNotFound(api.resource(nodes).get({ name: record.nodeName }, { signal: context.signal }));
      return true;
    } catch (error) {
      if (isReason(error, 'Unauthorized')) return false;
      throw error;
    }
  });
}

function accessTo(
  { pki }: StateDirectory,
  server: string,
  credential: { readonly cert: string; readonly key: string },
): AdminClients['access'] {
  const tls = { ca: readFileSync(certificateFiles(pki, 'ca').certificate), ...credential, serverName: apiServerName };
  return { server: `https://${server}`, tls };
}

/**
 * Finds a ready API server, preferring other servers to this machine's own.
 * @returns the server's `host:port`
 * @throws OperatingError `CLUSTER_UNREACHABLE` if no API server is ready
 */
export async function findServer(context: MachineContext, { role, address }: MachineRecord): Promise<string> {
  const { state, clock, signal, waits } = context;
  signal.throwIfAborted();
  const own = role === 'server' ? [`${address}:${machinePorts.api}`] : [];
  const others = readApiServers(state.apiServers).filter((server) => !own.includes(server));
  const text = `no API server is ready (tried ${[...others, ...own].join(', ')})`;
  const probe = openApiProbe(state, { connectMs: probeTimeoutMs, answerMs: waits ? slowAnswerMs : probeTimeoutMs });
  const hide = waits?.show(() => text);
  let rounds = 0;
  const look = async (): Promise<string | undefined> => {
    const found = await unlessAborted(probePreferring(probe, { others, own }), signal);
    if (found === undefined && ++rounds === probeRounds) throw new OperatingError('CLUSTER_UNREACHABLE', text);
    return found;
  };
  try {
    return await poll(look, { clock, signal, interval: 1_000 });
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  } finally {
    hide?.();
    probe.close();
  }
}

/**
 * Returns a ready API server, preferring `others`. This machine's own server is probed only if none of the other
 * servers is ready, or they are slow to respond.
 */
async function probePreferring(
  probe: ApiProbe,
  { others, own }: Record<'others' | 'own', readonly string[]>,
): Promise<string | undefined> {
  const other = probe.firstReady(others);
  const early = await within(other, { clock: systemClock, timeoutMs: probeTimeoutMs });
  return early ?? (await probe.firstReady(own)) ?? (await other);
}

/**
 * Opens an administrative client for the store's members.
 * @param first the address of the server whose member is tried first
 * @returns undefined on a worker, and if the cluster uses an external etcd
 */
export function openStore(
  { state, clock, signal, waits }: Pick<MachineContext, 'state' | 'clock' | 'signal' | 'waits'>,
  { record, first }: { readonly record: MachineRecord; readonly first: string },
): StoreAdmin | undefined {
  if (record.role !== 'server' || readDatastore(state)) return undefined;
  const hosts = new Set([first, ...readApiServers(state.apiServers).map((server) => splitHostPort(server).host)]);
  const endpoints = [...hosts].map((host) => `https://${host}:${machinePorts.storeClients}`);
  const tls = {
    authority: certificateFiles(state.storePki, 'ca').certificate,
    ...certificateFiles(state.storePki, 'admin'),
  };
  return {
    etcd: openStoreClient({ endpoints, tls, prefersFirst: true, ...(waits && { timeoutMs: slowAnswerMs }) }),
    tls,
    clock,
    signal,
  };
}
