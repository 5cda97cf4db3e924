/** Starts the real API server and Flotilla's with the same settings, and creates the objects that all cases rely on. */
import { timestamp } from '@flotilla/api';
import { type JsonObject, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { selfSigned, startTestApiServer } from '../../integration/components/api-server.ts';
import { startControlPlane } from '../../support/control-plane/control-plane.ts';
import type { Teardown } from '../../support/cluster.ts';
import type { Published } from './draw-edits.ts';
import { valueAt } from './edits.ts';
import { type Send, isSuccess, sender } from './exchange.ts';
import { type Seed, definitions, apiVersionPath } from './seeds.ts';

/**
 * The admission plugins that are disabled on both servers. Otherwise a webhook or policy configuration that one case
 * stores would affect the requests of other cases.
 */
const disabledPlugins = [
  'MutatingAdmissionPolicy',
  'MutatingAdmissionWebhook',
  'ValidatingAdmissionWebhook',
  'ValidatingAdmissionPolicy',
];

/** The feature gates that are always on in Flotilla, but off by default in Kubernetes. */
const gates = ['GenericWorkload', 'TopologyAwareWorkloadScheduling'];

export async function startRealServer(t: Teardown, seeds: readonly Seed[]): Promise<Send> {
  const apiserver = [
    `--disable-admission-plugins=${disabledPlugins.join(',')}`,
    `--feature-gates=${gates.map((gate) => `${gate}=true`).join(',')}`,
    '--runtime-config=scheduling.k8s.io/v1beta1=true',
  ];
  const flags = { apiserver, store: ['--unsafe-no-fsync=true'] };
  const { server, tls } = await startControlPlane(t, { store: 'real', apiserver: 'real', flags });
  const { send, close } = sender(server, tls);
  t.teardown(close);
  await prepare(send, seeds, markReady);
  return send;
}

/**
 * Marks a ServiceCIDR as Ready on the real server, as kube-controller-manager would. Flotilla's API server does this
 * itself.
 */
async function markReady(send: Send, path: string): Promise<void> {
  if (!path.includes('/servicecidrs/')) return;
  const ready = { type: 'Ready', status: 'True', reason: '', message: 'Kubernetes Service CIDR is ready' };
  await send({
    method: 'PATCH',
    path: `${path}/status?fieldManager=kube-apiserver`,
    contentType: 'application/merge-patch+json',
    body: { status: { conditions: [{ ...ready, lastTransitionTime: timestamp(systemClock.wallMs()) }] } },
  });
}

export async function startOurServer(t: Teardown, seeds: readonly Seed[]): Promise<Send> {
  const identity = await selfSigned('CN=kubernetes-super-admin, O=system:masters');
  const { key } = identity;
  let aheadMs = 0;
  const server = await startTestApiServer({
    clientCa: identity.cert,
    serviceAccounts: { issuers: ['https://kubernetes.default.svc.cluster.local'], keys: [key], signingKey: key },
    serviceClusterIpRange: '10.96.0.0/12',
    admissionPlugins: { enabled: [], disabled: disabledPlugins },
    clock: { ...systemClock, wallMs: () => systemClock.wallMs() + aheadMs },
  });
  const { send, close } = sender(server.url, { ...identity, ca: server.authority });
  t.teardown(async () => {
    close();
    await server.stop();
  });
  await prepare(send, seeds);
  return (request) => {
    // Advance the clock by a second, so that a write that needlessly refreshes a timestamp becomes visible as a change.
    if (request.method === 'PATCH' && !request.path.includes('dryRun')) aheadMs += 1000;
    return send(request);
  };
}

/**
 * For each of these kinds, the last condition that the API server's own controllers set. The setup waits for it, so
 * that the object no longer changes during the test.
 */
const lastConditions: Readonly<Record<string, string>> = {
  CustomResourceDefinition: 'Established',
  APIService: 'Available',
  FlowSchema: 'Dangling',
  ServiceCIDR: 'Ready',
};

async function prepare(send: Send, seeds: readonly Seed[], onCreated?: typeof markReady): Promise<void> {
  const create = async (path: string, body: JsonObject): Promise<void> => {
    const name = valueAt(body, ['metadata', 'name']) as string;
    const answer = await send({ method: 'POST', path, body });
    if (!isSuccess(answer)) throw new Error(`POST ${path}: ${JSON.stringify(answer.body)}`);
    await onCreated?.(send, `${path}/${name}`);
    const wanted = lastConditions[body['kind'] as string];
    if (wanted === undefined) return;
    await until(`${name} has the condition ${wanted}`, async () => {
      const { body: stored } = await send({ method: 'GET', path: `${path}/${name}` });
      const conditions = (valueAt(stored, ['status', 'conditions']) ?? []) as readonly JsonObject[];
      return conditions.some(({ type, reason }) => type === wanted && reason !== 'Installing');
    });
  };
  await until('the namespace default exists', async () =>
    isSuccess(await send({ method: 'GET', path: '/api/v1/namespaces/default' })),
  );
  await create('/api/v1/namespaces', { metadata: { name: 'apart' } });
  await create('/api/v1/namespaces/default/serviceaccounts', { metadata: { name: 'default' } });
  for (const definition of definitions)
    await create(`${apiVersionPath(definition.apiVersion)}/customresourcedefinitions`, definition);
  for (const { object, versions, life } of seeds) {
    const { status: _, ...wanted } = object;
    if (life === 'standing') await create(versions[0]?.path ?? '', wanted);
  }
}

/**
 * Reads the real server's OpenAPI documents, to learn which of Flotilla's known fields it has, and their enum values.
 */
export async function publishedBy(send: Send, seeds: readonly Seed[]): Promise<Published> {
  const schemas: Record<string, unknown> = {};
  for (const apiVersion of new Set(seeds.map(({ object }) => object.apiVersion))) {
    if (definitions.some(({ spec }) => apiVersion.startsWith(`${spec.group}/`))) continue;
    await until(`the OpenAPI document of ${apiVersion} is served`, async () => {
      const answer = await send({ method: 'GET', path: `/openapi/v3${apiVersionPath(apiVersion)}` });
      Object.assign(schemas, valueAt(answer.body, ['components', 'schemas']));
      return isSuccess(answer);
    });
  }
  return {
    has: ({ name }, field) => !(name in schemas) || valueAt(schemas, [name, 'properties', field]) !== undefined,
    choices({ name }, field) {
      const schema = valueAt(schemas, [name, 'properties', field]);
      return (valueAt(schema, ['enum']) ?? valueAt(schema, ['items', 'enum']) ?? []) as readonly string[];
    },
  };
}
