/** The clients of a command on a machine. They go directly to a server, because the machine's own processes may not run. */
import { readFileSync } from 'node:fs';
import { type ApiClient, createApiClient } from '@flotilla/api-client';
import { OperatingError, endAll, sleep, systemClock, unlessAborted } from '@flotilla/base';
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
import { type ApiProbe, openApiProbe } from './api-probe.ts';

export interface ClusterClients {
  /** With the administrator's credential on a server, and the node's on a worker. */
  readonly api: ApiClient;
  /** Absent on a worker, and with a datastore. */
  readonly store: StoreAdmin | undefined;
}

const probeTimeoutMs = 5_000;
/** The time that a slow server gets from a command that waits. It is the API client's timeout too. */
const slowAnswerMs = 30_000;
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
export async function findServer(context: MachineContext, { role, address }: MachineRecord): Promise<string> {
  const { state, clock, signal, waits } = context;
  signal.throwIfAborted();
  const own = role === 'server' ? [`${address}:${machinePorts.api}`] : [];
  const others = readApiServers(state.apiServers).filter((server) => !own.includes(server));
  const text = `no API server is ready (tried ${[...others, ...own].join(', ')})`;
  const probe = openApiProbe(state, { connectMs: probeTimeoutMs, answerMs: waits ? slowAnswerMs : probeTimeoutMs });
  const hide = waits?.show(() => text);
  try {
    for (let round = 0; round < probeRounds; round++) {
      if (round > 0) await sleep(clock, 1_000, signal);
      const found = await unlessAborted(probePreferring(probe, { others, own }), signal);
      if (found !== undefined) return found;
    }
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  } finally {
    hide?.();
    probe.close();
  }
  throw new OperatingError('CLUSTER_UNREACHABLE', text);
}

/** Asks the machine's own server only when the others have said that they are not ready, or are late. */
async function probePreferring(
  probe: ApiProbe,
  { others, own }: Record<'others' | 'own', readonly string[]>,
): Promise<string | undefined> {
  const other = probe.firstReady(others);
  const answered = new AbortController();
  const early = await Promise.race([other, sleep(systemClock, probeTimeoutMs, answered.signal)]);
  answered.abort();
  return early ?? (await probe.firstReady(own)) ?? (await other);
}

/**
 * @param first the address of the server whose member is preferred
 * @returns undefined on a worker, and with a datastore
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
