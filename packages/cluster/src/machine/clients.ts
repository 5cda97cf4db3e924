/** The clients of a command on a host. They go directly to a server, because the machine's own processes may not run. */
import { readFileSync } from 'node:fs';
import { type ApiClient, createApiClient } from '@flotilla/api-client';
import { OperatingError, endAll } from '@flotilla/base';
import { openStoreClient } from '../components/admin.ts';
import { apiServerName, openApiProbe } from '../components/host/api-probe.ts';
import type { StoreAdmin } from '../components/host/membership/members.ts';
import { adminCredential, nodeCertificateFile } from '../components/host/node-credential.ts';
import { machinePorts } from '../config/machine-spec.ts';
import { certificateFiles } from '../pki/cluster-certificates.ts';
import { storeTls } from '../plan/planning.ts';
import { readApiServers, splitHostPort } from '../state/api-servers.ts';
import type { MachineRecord } from '../state/machine-record.ts';
import type { StateDirectory } from '../state/state-directory.ts';
import type { MachineContext } from './context.ts';
import { hostSpec } from './host-spec.ts';

export interface ClusterClients {
  /** With the administrator's credential on a server, and the node's on a worker. */
  readonly api: ApiClient;
  /** Absent on a worker, and with a datastore. */
  readonly store: StoreAdmin | undefined;
}

const probeTimeoutMs = 5_000;

/**
 * Runs `use` with clients of a server that is ready: another than this machine, if there is one.
 * @throws OperatingError `CLUSTER_UNREACHABLE`
 */
export async function withClients<T>(
  context: MachineContext,
  record: MachineRecord,
  use: (clients: ClusterClients) => Promise<T>,
): Promise<T> {
  const { state } = context;
  const server = await findServer(context, record);
  const ca = readFileSync(certificateFiles(state.pki, 'ca').certificate, 'utf8');
  const credential = record.role === 'server' ? adminCredential(state) : nodeCredential(state, record);
  const api = createApiClient({
    server: `https://${server}`,
    tls: { ca, ...credential, serverName: apiServerName },
    transport: 'rest',
    timeoutMs: 10_000,
  });
  const store = await openStore(context, { record, first: splitHostPort(server).host });
  try {
    return await use({ api, store });
  } finally {
    await endAll([() => api.close(), () => store?.etcd.close()]);
  }
}

function nodeCredential(state: StateDirectory, { nodeName }: MachineRecord) {
  const pair = readFileSync(nodeCertificateFile(state, nodeName), 'utf8');
  return { cert: pair, key: pair };
}

/** @returns `host:port`. @throws OperatingError `CLUSTER_UNREACHABLE` */
export async function findServer({ state }: MachineContext, { role, address }: MachineRecord): Promise<string> {
  const own = role === 'server' ? [`${address}:${machinePorts.api}`] : [];
  const others = readApiServers(state.apiServers).filter((server) => !own.includes(server));
  const probe = openApiProbe(state, probeTimeoutMs);
  try {
    const found = (await probe.firstReady(others)) ?? (await probe.firstReady(own));
    if (found !== undefined) return found;
  } finally {
    probe.close();
  }
  throw new OperatingError('CLUSTER_UNREACHABLE', `no API server is ready (tried ${[...others, ...own].join(', ')})`);
}

/** @returns undefined on a worker, and with a datastore */
export async function openStore(
  { state, clock, signal }: MachineContext,
  { record, first }: { readonly record: MachineRecord; readonly first: string },
): Promise<StoreAdmin | undefined> {
  const spec = await hostSpec(state, record);
  if (record.role !== 'server' || spec.store.type !== 'replicated') return undefined;
  const hosts = new Set([first, ...readApiServers(state.apiServers).map((server) => splitHostPort(server).host)]);
  const endpoints = [...hosts].map((host) => `https://${host}:${machinePorts.storeClients}`);
  const tls = storeTls({ spec, state, outputs: {} }, 'admin');
  return { etcd: openStoreClient({ endpoints, tls, prefersFirst: true }), tls, clock, signal };
}
