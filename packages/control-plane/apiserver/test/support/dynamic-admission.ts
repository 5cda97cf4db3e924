/**
 * An admission webhook server whose responses a test controls, and helpers for configuring webhooks and admission
 * policies.
 */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { createAuthority } from './certificates.ts';
import type { Response, RestClient } from './cluster.ts';
import { configMap, configMaps } from './objects.ts';

export interface Asked {
  readonly uid: string;
  readonly operation: string;
  readonly namespace?: string;
  readonly userInfo: { readonly username: string };
  readonly object: { readonly data?: Readonly<Record<string, string>> };
}

/**
 * Maps a URL path to the function that builds that webhook's response. If the function returns undefined, the webhook
 * never responds.
 */
type Answers = Map<string, (asked: Asked) => object | undefined>;

async function answer(answers: Answers, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { request: asked, apiVersion } = (await json(request)) as {
    readonly request: Asked;
    readonly apiVersion: string;
  };
  const { pathname } = new URL(request.url ?? '', 'https://webhook');
  const own = answers.get(pathname.slice(1))?.(asked);
  if (!own) return;
  // A v1beta1 response omits apiVersion and kind, because v1beta1 webhooks were not required to send them.
  const review = apiVersion.endsWith('/v1') ? { apiVersion, kind: 'AdmissionReview' } : {};
  response.end(JSON.stringify({ ...review, response: { uid: asked.uid, allowed: true, ...own } }));
}

export const group = '/apis/admissionregistration.k8s.io/v1';
export const rule = { operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['configmaps'] };

export const patch = (...operations: readonly object[]) => ({
  patchType: 'JSONPatch',
  patch: Buffer.from(JSON.stringify(operations)).toString('base64'),
});
/**
 * Returns an objectSelector that matches only the objects of one test, so that each test's webhooks ignore the objects
 * of other tests.
 */
export const only = (test: string) => ({ objectSelector: { matchLabels: { test } } });
export const outcome = ({ code, json: object }: Response): unknown =>
  code < 300 ? object.data : `${code} ${object.message}`;

export async function startWebhooks() {
  const answers: Answers = new Map();
  const authority = await createAuthority();
  const identity = await authority.server([
    { type: 'ip', value: '127.0.0.1' },
    { type: 'dns', value: 'hook.default.svc' },
  ]);
  const webhooks = createServer(identity, (request, response) => void answer(answers, request, response));
  webhooks.listen(0, '127.0.0.1');
  await once(webhooks, 'listening');
  const { port } = webhooks.address() as AddressInfo;
  const caBundle = Buffer.from(authority.ca).toString('base64');
  const webhook = (path: string, more: object = {}) => ({
    name: `${path}.example.com`,
    clientConfig: { url: `https://127.0.0.1:${port}/${path}`, caBundle },
    rules: [rule],
    sideEffects: 'None',
    admissionReviewVersions: ['v1'],
    ...more,
  });
  const stop = (): void => {
    webhooks.closeAllConnections();
    webhooks.close();
  };
  return { answers, authority, caBundle, port, webhook, stop };
}

export function admissionWrites(client: RestClient) {
  const create = (test: string, name: string, data: Readonly<Record<string, string>> = {}) =>
    client.create(configMaps, configMap(name, data, { test }));
  async function configure(plural: string, body: object): Promise<void> {
    const { code, text } = await client.create(`${group}/${plural}`, body);
    if (code !== 201) throw new Error(text);
  }
  return { create, configure };
}
