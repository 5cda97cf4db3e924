/**
 * Starts the two API servers that are compared ("sides"): Flotilla's and kube-apiserver. Each has a separate
 * three-member store, and no other components run. Both API servers use TLS with their clients. Both stores use plain
 * text, with the API server and between members.
 */
import type { ConnectionOptions } from 'node:tls';
import type { Subject } from '@flotilla/base/certificate';
import { until } from '@flotilla/base/test/support/until';
import { type Teardown, startCluster } from '#support/cluster.js';
import { readConnectionOptions, startKubernetes } from '../kubernetes/control-planes.ts';
import { readClientTls } from './client-tls.ts';
import { Connection, openWatch } from './connection.ts';

export interface ApiSide {
  readonly name: string;
  /** The process ID of the API server. */
  readonly pid: number;
  /** The path of an administrator's kubeconfig. */
  readonly kubeconfig: string;
  /** The URL path of the collection that the benchmark reads and writes. */
  readonly path: string;
  /** Returns the JSON of an object for the collection at `path`, with the given name and with `text` as its data. */
  body(name: string, text: string): string;
  connect(): Promise<Connection>;
  /** Watches the collection from `resourceVersion` and calls `onEvent` for each event. */
  watch(resourceVersion: string, onEvent: () => void): Promise<{ close(): void }>;
}

interface Pair {
  readonly ours: ApiSide;
  readonly real: ApiSide;
}

export interface Sides {
  /** Both API servers, with ConfigMaps as the benchmarked resource. */
  readonly plain: Pair;
  /**
   * Flotilla's API server and kube-apiserver, set up to benchmark a custom resource that has the same fields as a
   * ConfigMap.
   */
  readonly custom: Pair;
  /** Returns the equivalent of `plain.ours` that authenticates as `subject` instead of as the administrator. */
  plainAs(subject: Subject): Promise<ApiSide>;
}

export async function startSides(scope: Teardown): Promise<Sides> {
  const alone = { apiServers: 1, schedulers: 0, controllers: 0, kubelets: 0 };
  const cluster = await startCluster(scope, { ...alone, storeTls: false });
  const ours = await placeOf(cluster.pidOf('apiserver-1'), cluster);
  const peer = await startKubernetes(scope, { members: 3, isApiServerOnly: true });
  const real = await placeOf(peer.processes().at(-1)?.pid ?? 0, peer);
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
  readonly kubeconfig: string;
  readonly options: ConnectionOptions;
}

async function placeOf(pid: number, { kubeconfig }: Pick<Place, 'kubeconfig'>): Promise<Place> {
  return { pid, kubeconfig, options: await readConnectionOptions(kubeconfig) };
}

function side(
  name: string,
  { apiVersion, kind, path }: typeof customKind,
  { pid, kubeconfig, options }: Place,
): ApiSide {
  return {
    name,
    pid,
    kubeconfig,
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
