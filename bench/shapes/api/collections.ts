/** The collections that shapes read, and the states that hold them. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { until } from '@flotilla/base/test/support/until';
import { prefixRange } from '@flotilla/store-client';
import { ordinaryPod } from '../../api/costly-requests.ts';
import type { Factor, State } from '../target.ts';
import { inParallel } from './client.ts';
import type { ApiSite } from './site.ts';

export interface Collection {
  readonly name: string;
  readonly plural: string;
  /** The API versions that serve the objects, starting with the one in which they are stored. */
  readonly apiVersions: readonly [string, ...string[]];
  /** The number of objects at the usual size. */
  readonly count: number;
  /** The approximate size of a stored object. */
  readonly objectBytes: number;
  /** The fields of an object other than its metadata. */
  readonly fields: object;
  /** The conversion strategy of a custom resource. */
  readonly conversion?: 'None' | 'Webhook';
}

// A copy of the model object replaces these marks with text of the same length, which also keeps protobuf valid.
const marks = { serial: 'xxxxxxxx', shard: 'yyyy', node: 'zzzz' };
const padded = (number: number, mark: string): string => String(number).padStart(mark.length, '0');
export const nameAt = (index: number): string => `object-${padded(index, marks.serial)}`;
export const nodeAt = (index: number): string => `node-${padded(index, marks.node)}`;
export const shardAt = (index: number): string => `shard-${padded(index % 10, marks.shard)}`;
const podsPerNode = 30;

const podSpec = { ...(Reflect.get(ordinaryPod, 'spec') as object), nodeName: `node-${marks.node}` };
const settings = (count: number, value: string) =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => [`key-${index}`, value]));
const custom = (plural: string, conversion: 'None' | 'Webhook'): Collection => ({
  name: `custom resources with the conversion ${conversion}`,
  plural,
  apiVersions: ['shapes.example/v1', 'shapes.example/v2'],
  count: 1000,
  objectBytes: 2000,
  fields: { apiVersion: 'shapes.example/v1', kind: kindOf(plural), spec: settings(30, 'a setting') },
  conversion,
});

export const pods: Collection = {
  name: 'pods',
  plural: 'pods',
  apiVersions: ['v1'],
  count: 1500,
  objectBytes: 5000,
  fields: { spec: podSpec },
};
export const configMaps: Collection = {
  name: 'ConfigMaps',
  plural: 'configmaps',
  apiVersions: ['v1'],
  count: 5000,
  objectBytes: 600,
  fields: { data: settings(2, 'a setting') },
};
export const collections: readonly Collection[] = [
  pods,
  configMaps,
  {
    name: 'large Secrets',
    plural: 'secrets',
    apiVersions: ['v1'],
    count: 20,
    objectBytes: 500_000,
    fields: { stringData: settings(10, 'secret'.repeat(6000)) },
  },
  {
    name: 'Events',
    plural: 'events',
    apiVersions: ['v1', 'events.k8s.io/v1'],
    count: 3000,
    objectBytes: 800,
    fields: {
      reason: 'Pulled',
      message: 'Pulled an image',
      type: 'Normal',
    },
  },
  {
    name: 'HorizontalPodAutoscalers',
    plural: 'horizontalpodautoscalers',
    apiVersions: ['autoscaling/v2', 'autoscaling/v1'],
    count: 1000,
    objectBytes: 1000,
    fields: { spec: { maxReplicas: 5, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } } },
  },
  custom('widgets', 'None'),
  custom('gadgets', 'Webhook'),
];

function kindOf(plural: string): string {
  return plural.charAt(0).toUpperCase() + plural.slice(1, -1);
}

/** Returns the path of a collection in a namespace, or in all namespaces if that is empty. */
export function pathOf({ plural, apiVersions }: Collection, namespace: string, apiVersion = apiVersions[0]): string {
  return `/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}${namespace && `/namespaces/${namespace}`}/${plural}`;
}

/** The limit that docs/reference/limits.md gives for an API server with this many bytes of objects. */
export const memoryLimitFor = (bytes: number): number => 768 + (3 * bytes) / 2 ** 20;

export const memoryLimitWith = ({ count, objectBytes }: Collection, factor: Factor): number =>
  memoryLimitFor(count * objectBytes * factor);

/** The state with one collection in the namespace `default`. */
export function stateWith(collection: Collection): State<ApiSite> {
  return {
    name: collection.name,
    async fill(site, factor) {
      await prepareCluster(site);
      if (collection.conversion) await defineKind(site, collection.plural, collection.conversion);
      await storeCopies(site, collection, { namespace: 'default', count: collection.count * factor });
    },
  };
}

/** The headers that make a request one of an ordinary user, to whom priority and fairness applies. */
export const asUser = (index: number) => ({ 'impersonate-user': `user-${index}`, 'impersonate-group': 'tenants' });

export async function prepareCluster({ admin }: ApiSite): Promise<void> {
  await admin.json('POST', '/api/v1/namespaces/default/serviceaccounts', { metadata: { name: 'default' } });
  await admin.json('POST', '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings', {
    metadata: { name: 'tenants' },
    roleRef: { kind: 'ClusterRole', name: 'cluster-admin' },
    subjects: [{ kind: 'Group', name: 'tenants' }],
  });
}

let namespaceCount = 0;

export async function createNamespace({ admin }: ApiSite): Promise<string> {
  const name = `shape-${namespaceCount++}`;
  await admin.json('POST', '/api/v1/namespaces', { metadata: { name } });
  await admin.json('POST', `/api/v1/namespaces/${name}/serviceaccounts`, { metadata: { name: 'default' } });
  return name;
}

/** Creates one object through the API, and replaces it with copies straight in the store, which is much faster. */
export async function storeCopies(
  { admin, store }: ApiSite,
  collection: Collection,
  { namespace, count }: { readonly namespace: string; readonly count: number },
): Promise<void> {
  const path = pathOf(collection, namespace);
  const name = `object-${marks.serial}`;
  const labels = { app: 'web', shard: `shard-${marks.shard}`, serial: name };
  const about = collection.plural === 'events' && { involvedObject: { kind: 'Pod', namespace, name: 'web' } };
  await admin.json('POST', path, { ...collection.fields, ...about, metadata: { name, labels } });
  const prefix = `/registry/${collection.conversion ? 'shapes.example/' : ''}${collection.plural}/${namespace}/`;
  const [model] = (await store.kv.range(prefixRange(prefix + name))).kvs;
  if (!model) throw new Error(`${prefix} has no model`);
  await store.kv.deleteRange({ key: model.key });
  const text = Buffer.from(model.value).toString('latin1');
  const putAt = (index: number) => {
    const copy = text
      .replaceAll(name, nameAt(index))
      .replace(labels.shard, shardAt(index))
      .replace(podSpec.nodeName, nodeAt(Math.floor(index / podsPerNode)));
    return { type: 'put', key: prefix + nameAt(index), value: Buffer.from(copy, 'latin1') } as const;
  };
  const perTransaction = Math.min(100, Math.ceil(500_000 / text.length));
  await inParallel(Math.ceil(count / perTransaction), 2, async (number) => {
    const first = number * perTransaction;
    const success = Array.from({ length: Math.min(perTransaction, count - first) }, (_, index) => putAt(first + index));
    await store.kv.txn({ compare: [], success });
    // A consistent read waits for the watch cache, which therefore never falls far behind.
    if (number % 10 === 0) await admin.json('GET', `${path}?fieldSelector=metadata.name=none`);
  });
  const last = `${path}/${nameAt(count - 1)}?resourceVersion=0`;
  await until('the cache has the copies', () => admin.json('GET', last), { retryOn: () => true });
}

/** Defines a custom resource with the versions v1 and v2, and waits until it is served. */
export async function defineKind(site: ApiSite, plural: string, strategy: 'None' | 'Webhook'): Promise<void> {
  const spec = { type: 'object', properties: settings(30, '') as Record<string, unknown> };
  for (const key of Object.keys(spec.properties)) spec.properties[key] = { type: 'string', description: 'A setting.' };
  const version = (name: string) => ({
    name,
    served: true,
    storage: name === 'v1',
    schema: { openAPIV3Schema: { type: 'object', properties: { spec } } },
    additionalPrinterColumns: [{ name: 'First', type: 'string', jsonPath: '.spec.key-0' }],
  });
  const webhook = strategy === 'Webhook' && {
    webhook: { conversionReviewVersions: ['v1'], clientConfig: await startConverter(site) },
  };
  await site.admin.json('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', {
    metadata: { name: `${plural}.shapes.example` },
    spec: {
      group: 'shapes.example',
      scope: 'Namespaced',
      names: { plural, kind: kindOf(plural) },
      versions: ['v1', 'v2'].map(version),
      conversion: { strategy, ...webhook },
    },
  });
  const list = () => site.admin.json('GET', `/apis/shapes.example/v1/${plural}`);
  await until(`${plural} are served`, list, { retryOn: () => true });
}

interface Review {
  readonly request: { readonly uid: string; readonly desiredAPIVersion: string; readonly objects: readonly object[] };
}

/** Starts a conversion webhook that changes only the `apiVersion`, and returns its `clientConfig`. */
async function startConverter({ serving, scope }: ApiSite): Promise<object> {
  const server = createServer(
    { cert: readFileSync(serving.certificate), key: readFileSync(serving.key) },
    (request, response) => {
      const answer = ({ request: { uid, desiredAPIVersion: apiVersion, objects }, ...type }: Review): void => {
        const convertedObjects = objects.map((object) => ({ ...object, apiVersion }));
        response.setHeader('content-type', 'application/json');
        response.end(JSON.stringify({ ...type, response: { uid, result: { status: 'Success' }, convertedObjects } }));
      };
      (json(request) as Promise<Review>).then(answer, () => response.destroy());
    },
  );
  scope.teardown(() => server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  return { url: `https://127.0.0.1:${port}`, caBundle: readFileSync(serving.ca).toString('base64') };
}
