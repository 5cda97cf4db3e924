/** Provides an API server that serves discovery from a table, as Kubernetes 1.29 does, and keeps the applied objects. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import { createRestClient } from '@flotilla/api-client';
import type { Test } from 'tap';
import { serveHttp } from './bench.ts';

const discovery = {
  '/api': { versions: ['v1'] },
  '/apis': {
    groups: [
      {
        preferredVersion: { groupVersion: 'apps/v2' },
        versions: [{ groupVersion: 'apps/v1' }, { groupVersion: 'apps/v2' }],
      },
    ],
  },
  '/api/v1': {
    resources: [
      { name: 'pods', singularName: 'pod', kind: 'Pod', namespaced: true, shortNames: ['po'], categories: ['all'] },
      { name: 'pods/status', kind: 'Pod', namespaced: true },
      { name: 'namespaces', kind: 'Namespace', namespaced: false },
    ],
  },
  '/apis/apps/v1': { resources: [{ name: 'sets', singularName: 'set', kind: 'AppSet', namespaced: true }] },
  '/apis/apps/v2': { resources: [{ name: 'sets', singularName: 'set', kind: 'AppSet', namespaced: true }] },
};

export async function createKubeBench(t: Test) {
  const bodies = new Map<string, unknown>(Object.entries(discovery));
  /** The status code with which requests for a path fail. */
  const failures = new Map<string, number>();
  const writes: { method: string; path: string; body: { type: string | undefined; value: object } }[] = [];
  async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', url = '', headers } = request;
    const [path = ''] = url.split('?');
    const value = method === 'GET' ? undefined : ((await json(request)) as object);
    if (value) writes.push({ method, path: url, body: { type: headers['content-type'], value } });
    const status = failures.get(path);
    if (status !== undefined) return void response.writeHead(status).end('{"message":"refused"}');
    if (value) bodies.set(path, { metadata: {}, ...value });
    response.writeHead(bodies.has(path) ? 200 : 404).end(JSON.stringify(bodies.get(path)));
  }
  const { server } = await serveHttp(t, (request, response) => void answer(request, response));
  const connect = () => createRestClient({ server });
  const client = connect();
  t.teardown(() => client.close());
  return { client, connect, bodies, failures, writes };
}

/** Returns a YAML document with an object of the core group. */
export const manifestText = (name: string, kind = 'Pod'): string =>
  `---\n{ apiVersion: v1, kind: ${kind}, metadata: { name: ${name} } }\n`;
