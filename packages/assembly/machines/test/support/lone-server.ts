/**
 * Starts the control plane of `flotilla init` for tests. It runs in the test process with its real planned options,
 * listens on loopback, and has no node.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ApiClient, type ApiClientOptions, createApiClient } from '@flotilla/api-client';
import { type EndStep, endAll, silentLogger, systemClock } from '@flotilla/base';
import {
  type AdminClients,
  type MachineRecord,
  type Shared,
  type StateDirectory,
  loadComponent,
  makeStateDirectory,
  planComponents,
  requireProvided,
  startComponent,
  stateDirectoryAt,
  writeMachineRecord,
} from '@flotilla/cluster';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { machineCatalog } from '../../dist/plan/catalog.js';
import { type MachineSpec, machineSpec } from '../../dist/spec.js';

export type Credential = { readonly token: string } | { readonly cert: string; readonly key: string };

export interface LoneServer {
  /** The URL of the API server, as `https://host:port`. */
  readonly server: string;
  /** The cluster's CA, as PEM. */
  readonly authority: string;
  readonly state: StateDirectory;
  readonly admin: AdminClients;
  /** Creates an empty state directory for a joining machine. */
  newState(): StateDirectory;
  client(credential: Credential, transport?: ApiClientOptions['transport']): ApiClient;
  close(): Promise<void>;
}

const address = '127.0.0.1';
const kinds = [
  'member-certificates',
  'certificates',
  'kubeconfigs',
  'store',
  'apiserver',
  'admin',
  'join-objects',
  'controllers',
];

export async function startLoneServer(): Promise<LoneServer> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-trust-'));
  const newState = (): StateDirectory => stateDirectoryAt(mkdtempSync(join(directory, 'machine-')));
  const state = newState();
  makeStateDirectory(state);
  const port = await reservePort();
  const plans = planComponents(await specOf(state, port), machineCatalog);
  const cleanups: EndStep[] = [() => rmSync(directory, { recursive: true, force: true })];
  let shared: Shared = {};
  for (const plan of kinds.flatMap((kind) => plans.filter((one) => one.kind === kind))) {
    const context = { env: {}, clock: systemClock, logger: () => silentLogger, shared };
    const started = await startComponent(await loadComponent(machineCatalog, plan.kind), plan, context);
    shared = { ...shared, ...started.shared };
    cleanups.unshift(() => started.close?.());
  }
  const server = `https://${address}:${port}`;
  const authority = readFileSync(join(state.pki, 'ca.crt'), 'utf8');
  return {
    server,
    authority,
    state,
    admin: requireProvided(shared.admin, "the administrator's client"),
    newState,
    client(credential, transport = 'rest') {
      const access =
        'token' in credential ? { tls: { ca: authority }, ...credential } : { tls: { ca: authority, ...credential } };
      const client = createApiClient({ transport, grpcEngine: 'builtin', server, ...access });
      cleanups.unshift(() => client.close());
      return client;
    },
    close: () => endAll(cleanups),
  };
}

async function specOf(state: StateDirectory, port: number): Promise<MachineSpec> {
  const settings = { podCidr: '10.244.0.0/16', serviceCidr: '10.96.0.0/12' };
  const record: MachineRecord = {
    role: 'server',
    origin: 'init',
    isComplete: true,
    nodeName: 'server',
    address,
    interface: 'lo',
    tlsSans: [],
    runtime: { type: 'sandbox' },
    settings,
  };
  // The machine record is written because the controllers read it to find out whether they have other replicas.
  writeMachineRecord(state, record);
  const spec = machineSpec(record, {
    stateDirectory: state.root,
    servers: [],
    ownNames: [],
    datastore: undefined,
  });
  const server = {
    member: { name: 'server', clientPort: await reservePort(), peerPort: await reservePort() },
    apiServer: { name: 'apiserver', port },
    controllers: { name: 'controllers' },
  };
  return {
    ...spec,
    // This setup has no load balancer, so the components connect directly to the API server's port.
    machines: [{ name: 'server', address, server, isAdmin: true }],
    balancerPort: port,
    apiServer: { ...spec.apiServer, options: { ...spec.apiServer.options, 'bind-address': address } },
    controllers: [
      'serviceaccount-controller',
      ...['approving', 'signing'].map((part) => `certificatesigningrequest-${part}-controller`),
    ],
    supervision: { processes: 'one', restart: false, logFiles: false },
  };
}
