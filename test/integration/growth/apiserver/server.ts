/**
 * Starts an API server for the growth tests. It runs in the test's process so that its CPU time can be measured, and
 * its `default` namespace is set up so that every admission plugin has work to do.
 */
import { generateKeyPairSync } from 'node:crypto';
import { Agent, request } from 'node:https';
import type { Kind } from '@flotilla/api';
import { startCluster } from '@flotilla/apiserver/test/support/cluster';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient } from '@flotilla/store-client';
import { definition, grownKind } from './custom-kind.ts';

export interface Call {
  readonly method: string;
  readonly path: string;
  readonly body?: string | Buffer;
  /** The request's Content-Type. Default: `application/json`. */
  readonly contentType?: string;
  readonly accept?: string;
}

export interface Answer {
  readonly code: number;
  readonly bytes: number;
  /** The first bytes of the response body, for error messages. */
  readonly excerpt: string;
}

export interface GrowthServer {
  send(call: Call): Promise<Answer>;
  /** Deletes an object directly from the store, ignoring its finalizers. */
  erase(kind: Kind, name: string): Promise<void>;
  stop(): Promise<void>;
}

export function collectionPath({ group, apiVersion, namespaced, plural }: Kind): string {
  return `/${group === '' ? 'api' : 'apis'}/${apiVersion}${namespaced ? '/namespaces/default' : ''}/${plural}`;
}

const core = '/api/v1/namespaces/default';
const mergePatch = 'application/merge-patch+json';
const hard = { pods: '1M', 'requests.cpu': '1M', 'requests.storage': '1Ei', services: '1M', configmaps: '1M' };
const used = Object.fromEntries(Object.keys(hard).map((name) => [name, '0']));
const limits = [
  { type: 'Container', defaultRequest: { cpu: '1m' }, min: { cpu: '1m' } },
  { type: 'Pod', min: { cpu: '1m' } },
];
/**
 * Namespace labels that make Pod Security check every rule but reject nothing, so that the admission plugins after it
 * run too.
 */
const labels = { 'pod-security.kubernetes.io/warn': 'restricted', 'pod-security.kubernetes.io/audit': 'baseline' };

const setup: readonly (readonly [method: string, path: string, body: object])[] = [
  ['PATCH', core, { metadata: { labels } }],
  ['POST', `${core}/serviceaccounts`, { metadata: { name: 'default' } }],
  ['POST', `${core}/limitranges`, { metadata: { name: 'limits' }, spec: { limits } }],
  ['POST', `${core}/resourcequotas`, { metadata: { name: 'quota' }, spec: { hard } }],
  ['PATCH', `${core}/resourcequotas/quota/status`, { status: { hard, used } }],
  ['POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', definition],
];

export async function startGrowthServer(): Promise<GrowthServer> {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const signingKey = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  const cluster = await startCluster({
    serviceAccounts: { issuers: ['https://kubernetes.default.svc'], keys: [signingKey], signingKey },
    serviceClusterIpRange: '127.96.0.0/12',
    compactionIntervalMs: 10_000,
    requestTimeoutMs: 600_000,
  });
  const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
  const agent = new Agent({ keepAlive: true, ca: cluster.authority.ca, servername: 'localhost', ...cluster.admin });
  const send = (call: Call): Promise<Answer> => exchange(`https://${cluster.server.address}`, agent, call);
  for (const [method, path, body] of setup) {
    const answer = await send({
      method,
      path,
      body: JSON.stringify(body),
      ...(method === 'PATCH' && { contentType: mergePatch }),
    });
    if (answer.code >= 300) throw new Error(`${method} ${path}: ${answer.excerpt}`);
  }
  // Wait, because a CustomResourceDefinition is served only a moment after it is stored.
  await until(
    'the custom resource is served',
    async () => (await send({ method: 'GET', path: collectionPath(grownKind) })).code,
    { equals: 200 },
  );
  return {
    send,
    async erase({ resource }, name) {
      await store.kv.deleteRange({ key: `${resource.storagePrefix}${resource.namespaced ? 'default/' : ''}${name}` });
    },
    async stop() {
      agent.destroy();
      store.close();
      await cluster.stop();
    },
  };
}

/**
 * Sends one request, and returns the status code, size and beginning of the response. The body is not parsed, because
 * the client runs in the same process and its CPU time would be attributed to the server.
 */
function exchange(origin: string, agent: Agent, call: Call): Promise<Answer> {
  const { method, path, body = '', contentType = 'application/json', accept = 'application/json' } = call;
  const headers = { accept, 'content-type': contentType, 'content-length': Buffer.byteLength(body) };
  return new Promise((resolve, reject) => {
    const sent = request(origin + path, { agent, method, headers }, (response) => {
      let [bytes, excerpt] = [0, ''];
      response.on('data', (chunk: Buffer) => {
        excerpt ||= chunk.toString('utf8', 0, 400);
        bytes += chunk.length;
      });
      response.on('error', reject).on('end', () => resolve({ code: response.statusCode ?? 0, bytes, excerpt }));
    });
    sent.on('error', reject).end(body);
  });
}
