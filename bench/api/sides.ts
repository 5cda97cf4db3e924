/**
 * The two API servers that are compared, ours and kube-apiserver, each on three members of its own store and with no other component
 * beside it. Both speak TLS to their clients. Both stores speak clear text, to their server and among their members.
 */
import type { ConnectionOptions } from 'node:tls';
import type { Subject } from '@flotilla/base/certificate';
import { type Teardown, startCluster } from '#e2e/support/cluster.js';
import { until } from '#e2e/support/until.js';
import { readConnectionOptions, startKubernetes } from '../kubernetes/control-planes.ts';
import { readClientTls } from './client-tls.ts';
import { Connection, openWatch } from './connection.ts';

export interface ApiSide {
  readonly name: string;
  /** The server's process. */
  readonly pid: number;
  /** The collection that is written and read. */
  readonly path: string;
  /** An object of it. */
  body(name: string, text: string): string;
  connect(): Promise<Connection>;
  /** A watch on the collection from a revision on. */
  watch(resourceVersion: string, onEvent: () => void): Promise<{ close(): void }>;
}

interface Pair {
  readonly ours: ApiSide;
  readonly real: ApiSide;
}

export interface Sides {
  /** With ConfigMaps. */
  readonly plain: Pair;
  /** With custom resources of the same shape. */
  readonly custom: Pair;
  /** Ours with ConfigMaps, for another user than the administrator. */
  plainAs(subject: Subject): Promise<ApiSide>;
}

export async function startSides(scope: Teardown): Promise<Sides> {
  const alone = { apiServers: 1, schedulers: 0, controllers: 0, kubelets: 0 };
  const cluster = await startCluster(scope, { ...alone, storeTls: false });
  const ours = { pid: cluster.pidOf('apiserver-1'), options: await readConnectionOptions(cluster.kubeconfig) };
  const peer = await startKubernetes(scope, { members: 3, isApiServerOnly: true });
  const real = { pid: peer.processes().at(-1)?.pid ?? 0, options: await readConnectionOptions(peer.kubeconfig) };
  const pairOf = (kind: typeof configMap): Pair => ({
    ours: side('Flotilla', kind, ours),
    real: side('Kubernetes', kind, real),
  });
  const custom = pairOf(customKind);
  await Promise.all([custom.ours, custom.real].map(untilDefined));
  return {
    plain: pairOf(configMap),
    custom,
    plainAs: async (subject) =>
      side('Flotilla', configMap, {
        ...ours,
        options: { ...ours.options, ...(await readClientTls(subject, cluster)) },
      }),
  };
}

const configMap = { apiVersion: 'v1', kind: 'ConfigMap', path: '/api/v1/namespaces/default/configmaps' };
const customKind = {
  apiVersion: 'bench.flotilla.dev/v1',
  kind: 'Config',
  path: '/apis/bench.flotilla.dev/v1/namespaces/default/configs',
};

interface Place {
  readonly pid: number;
  readonly options: ConnectionOptions;
}

function side(name: string, { apiVersion, kind, path }: typeof customKind, { pid, options }: Place): ApiSide {
  return {
    name,
    pid,
    path,
    body: (named, text) => JSON.stringify({ apiVersion, kind, metadata: { name: named }, data: { text } }),
    connect: () => Connection.open(options),
    watch: (resourceVersion, onEvent) =>
      openWatch(options, `${path}?watch=true&resourceVersion=${resourceVersion}`, onEvent),
  };
}

function untilDefined(side: ApiSide): Promise<void> {
  return until(`${side.name}: the kind is served`, async () => {
    await succeeds(side, 'POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', JSON.stringify(definition));
    return succeeds(side, 'GET', side.path);
  });
}

const text = { type: 'string' };
const definition = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'configs.bench.flotilla.dev' },
  spec: {
    group: 'bench.flotilla.dev',
    scope: 'Namespaced',
    names: { plural: 'configs', singular: 'config', kind: 'Config', listKind: 'ConfigList' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: {
          openAPIV3Schema: {
            type: 'object',
            properties: { data: { type: 'object', additionalProperties: text }, immutable: { type: 'boolean' } },
          },
        },
      },
    ],
  },
};

async function succeeds({ connect }: ApiSide, method: string, path: string, body?: string): Promise<boolean> {
  try {
    const connection = await connect();
    const { code } = await connection.send(method, path, body);
    connection.close();
    return code < 300;
  } catch {
    return false;
  }
}
