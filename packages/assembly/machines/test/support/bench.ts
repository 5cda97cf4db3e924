/**
 * Provides state directories, API objects and component launchers for the tests that do not need a real
 * cluster.
 */
import { type Node, nodes } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';
import { createPollingClock } from '@flotilla/base/test/support/clocks';
import {
  type AdminClients,
  type ComponentContext,
  type MachineRecord,
  ensureClusterCertificates,
  loadComponent,
  makeStateDirectory,
  startComponent,
  stateDirectoryAt,
} from '@flotilla/cluster';
import { type FileTable, createDirectory, createFiles, createRecordingLogger } from '@flotilla/base/test/support/bench';
import type { Test } from 'tap';
import type { MachineContext } from '../../dist/context.js';
import { machineCatalog } from '../../dist/plan/catalog.js';

export const signal: AbortSignal = new AbortController().signal;

export const serverRecord: MachineRecord = {
  role: 'server',
  origin: 'init',
  isComplete: true,
  nodeName: 'one',
  address: '192.0.2.1',
  interface: 'eth0',
  tlsSans: [],
  runtime: { type: 'sandbox' },
  settings: { podCidr: '10.244.0.0/16', serviceCidr: '10.96.0.0/12' },
};
export const workerRecord: MachineRecord = { ...serverRecord, role: 'worker', origin: 'join' };

export interface TestContext extends MachineContext {
  /** Returns the messages that were passed to `report` since the last call. */
  readonly said: () => string[];
}

export function contextAt(root: string, clock = createPollingClock()): TestContext {
  const reports: string[] = [];
  const report = (text: string): void => void reports.push(text);
  return { state: stateDirectoryAt(root), clock, signal, env: {}, report, said: () => reports.splice(0) };
}

export function createContext(t: Test, files: FileTable = {}): TestContext {
  const context = contextAt(createDirectory(t));
  makeStateDirectory(context.state);
  createFiles(context.state.root, files);
  return context;
}

/**
 * Creates a CA in `directory`, and one serving certificate for each key in `names`, with that key's values as
 * additional SANs.
 */
export async function createPki(
  directory: string,
  names: Record<string, readonly string[]> = { api: [] },
): Promise<void> {
  const specs = Object.entries(names).map(([id, hosts]) => ({
    id,
    subject: { commonName: id },
    purpose: { type: 'server', hosts: ['kubernetes.default.svc', '127.0.0.1', ...hosts] } as const,
  }));
  await ensureClusterCertificates({ directory, clusterName: 'flotilla', specs, nowMs: Date.now() });
}

export const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

export interface NodeFacts {
  readonly address?: string;
  readonly ready?: 'True' | 'False' | 'Unknown';
  readonly version?: string;
  readonly kubeletPort?: number;
  readonly labels?: Record<string, string>;
  readonly annotations?: Record<string, string>;
}

export function nodeWith(name: string, facts: NodeFacts = {}): Node {
  const { address = '192.0.2.1', ready = 'True', version = 'v1.0.0', kubeletPort = 10250, ...metadata } = facts;
  const status = {
    addresses: [
      { type: 'ExternalIP', address: '203.0.113.1' },
      { type: 'InternalIP', address },
    ],
    conditions: [{ type: 'Ready', status: ready, message: 'the runtime is down' }],
    daemonEndpoints: { kubeletEndpoint: { Port: kubeletPort } },
    nodeInfo: { kubeletVersion: version },
  };
  return { apiVersion: 'v1', kind: 'Node', metadata: { name, ...metadata }, spec: {}, status } as unknown as Node;
}

export function addNode(api: ApiClient, name: string, facts?: NodeFacts): Promise<Node> {
  return api.resource(nodes).create(nodeWith(name, facts));
}

export async function setReady(api: ApiClient, name: string, status: 'True' | 'False'): Promise<void> {
  const patch = merge({ status: { conditions: [{ type: 'Ready', status }] } });
  await api.resource(nodes).patch({ name }, patch, { subresource: 'status' });
}

interface Surroundings extends Pick<ComponentContext, 'setDemand'> {
  readonly clock: Clock;
  readonly admin?: Partial<AdminClients>;
  readonly env?: MachineContext['env'];
}

/** Starts a component from the machine catalog, and closes it when the test ends. */
export async function startKind(t: Test, kind: string, options: object, { admin, env = {}, ...rest }: Surroundings) {
  const logger = createRecordingLogger();
  const context = { ...rest, env, logger: () => logger, shared: { admin: admin as AdminClients } };
  const started = await startComponent(await loadComponent(machineCatalog, kind), { options, argv: [] }, context);
  const close = async (): Promise<void> => await started.close?.();
  t.teardown(close);
  return { logger, close };
}
