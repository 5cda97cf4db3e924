/**
 * The two API servers that are compared, each on three members of its own store and with no other clients: ours with config maps and with
 * custom resources that look like them, and `apiextensions-apiserver`, the code that kube-apiserver runs on, on etcd 3.7, with the same
 * custom resources. Both speak TLS to their clients. Both stores speak clear text, to their server and among their members.
 */
import { join } from 'node:path';
import { loadKubeconfig } from '@flotilla/api-client';
import type { Subject } from '@flotilla/base/certificate';
import { type Cluster, type Teardown, startCluster } from '#e2e/support/cluster.js';
import { until } from '#e2e/support/until.js';
import { startExtensionServer } from '#tools/extension-server.js';
import { programPath } from '#tools/programs.js';
import { etcd, startMembers } from '../members.ts';
import { type Tls, tlsOf } from './client-tls.ts';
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

export interface Sides {
  /** Ours, with config maps. */
  readonly plain: ApiSide;
  /** The same for another user than the administrator. */
  plainAs(subject: Subject): Promise<ApiSide>;
  /** Ours, with custom resources. */
  readonly custom: ApiSide;
  readonly real: ApiSide;
}

export async function startSides(scope: Teardown): Promise<Sides> {
  const alone = { apiServers: 1, schedulers: 0, controllers: 0, kubelets: 0 };
  const cluster = await startCluster(scope, { ...alone, storeTls: false });
  const { tls: { ca = '', cert = '', key = '' } = {} } = await loadKubeconfig(cluster.kubeconfig);
  // The server itself, as on the other side, and not what forwards to any that lives.
  const server = `https://${cluster.running().apiServers[0]?.endpoint}`;
  const tls = { ca: Buffer.from(ca), cert: Buffer.from(cert), key: Buffer.from(key) };
  const place = { pid: cluster.pidOf('apiserver-1'), server: new URL(server), tls };
  const custom = side('Flotilla, custom resources', customKind, place);
  await untilDefined(custom);
  return {
    plain: side('Flotilla', configMap, place),
    plainAs: async (subject) => side('Flotilla', configMap, { ...place, tls: await tlsOf(subject, cluster) }),
    custom,
    real: await startReal(scope, cluster, tls),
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
  readonly server: URL;
  readonly tls: Tls;
}

function side(name: string, { apiVersion, kind, path }: typeof customKind, { pid, server, tls }: Place): ApiSide {
  // The real one makes its own certificate.
  const options = { host: server.hostname, port: Number(server.port), ...tls, rejectUnauthorized: false };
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

async function startReal(scope: Teardown, { directory }: Cluster, tls: Tls): Promise<ApiSide> {
  const store = await startMembers(scope, etcd(programPath('etcd')));
  const server = await startExtensionServer({
    folder: join(directory, 'real'),
    etcdServers: store.endpoints.map((endpoint) => `http://${endpoint}`),
    trust: { clientCa: tls.ca },
  });
  scope.teardown(() => server.stop());
  const real = side('Kubernetes', customKind, {
    pid: server.process.pid ?? 0,
    server: new URL(`https://127.0.0.1:${server.port}`),
    tls,
  });
  await untilDefined(real);
  return real;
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
