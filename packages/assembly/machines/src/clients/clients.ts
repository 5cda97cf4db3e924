/** The clients of a command on a machine. They go directly to a server, because the machine's own processes may not run. */
import { readFileSync } from 'node:fs';
import { type ApiClient, createApiClient } from '@flotilla/api-client';
import { OperatingError, endAll, sleep } from '@flotilla/base';
import {
  type AdminClients,
  type MachineRecord,
  type StateDirectory,
  adminCredential,
  apiServerName,
  certificateFiles,
  nodeCertificateFile,
  readApiServers,
  splitHostPort,
} from '@flotilla/cluster';
import { openStoreClient } from '@flotilla/cluster/observe';
import type { MachineContext } from '../context.ts';
import { readDatastore } from '../datastore.ts';
import type { StoreAdmin } from '../membership/members.ts';
import { machinePorts } from '../spec.ts';
import { openApiProbe } from './api-probe.ts';

export interface ClusterClients {
  /** With the administrator's credential on a server, and the node's on a worker. */
  readonly api: ApiClient;
  /** Absent on a worker, and with a datastore. */
  readonly store: StoreAdmin | undefined;
}

const probeTimeoutMs = 5_000;
/** Enough for the store to elect a leader. */
const probeRounds = 4;

/**
 * Runs `use` with clients of a server that is ready: another than this machine, if there is one.
 * @throws OperatingError `CLUSTER_UNREACHABLE`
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

/** Like `withClients`, with the node's credential on a server too. */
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

function accessTo(
  { pki }: StateDirectory,
  server: string,
  credential: { readonly cert: string; readonly key: string },
): AdminClients['access'] {
  const tls = { ca: readFileSync(certificateFiles(pki, 'ca').certificate), ...credential, serverName: apiServerName };
  return { server: `https://${server}`, tls };
}

/** @returns `host:port`. @throws OperatingError `CLUSTER_UNREACHABLE` */
export async function findServer(
  { state, clock, signal }: MachineContext,
  { role, address }: MachineRecord,
): Promise<string> {
  const own = role === 'server' ? [`${address}:${machinePorts.api}`] : [];
  const others = readApiServers(state.apiServers).filter((server) => !own.includes(server));
  const probe = openApiProbe(state, probeTimeoutMs);
  try {
    for (let round = 0; round < probeRounds; round++) {
      if (round > 0) await sleep(clock, 1_000, signal);
      signal.throwIfAborted();
      const found = (await probe.firstReady(others)) ?? (await probe.firstReady(own));
      if (found !== undefined) return found;
    }
  } finally {
    probe.close();
  }
  throw new OperatingError('CLUSTER_UNREACHABLE', `no API server is ready (tried ${[...others, ...own].join(', ')})`);
}

/**
 * @param first the address of the server whose member is preferred
 * @returns undefined on a worker, and with a datastore
 */
export function openStore(
  { state, clock, signal }: MachineContext,
  { record, first }: { readonly record: MachineRecord; readonly first: string },
): StoreAdmin | undefined {
  if (record.role !== 'server' || readDatastore(state)) return undefined;
  const hosts = new Set([first, ...readApiServers(state.apiServers).map((server) => splitHostPort(server).host)]);
  const endpoints = [...hosts].map((host) => `https://${host}:${machinePorts.storeClients}`);
  const tls = {
    authority: certificateFiles(state.storePki, 'ca').certificate,
    ...certificateFiles(state.storePki, 'admin'),
  };
  return { etcd: openStoreClient({ endpoints, tls, prefersFirst: true }), tls, clock, signal };
}
