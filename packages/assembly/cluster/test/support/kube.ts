/** Provides a `KubeConnection` that serves discovery from a table and keeps the objects that are applied through it. */
import type { KubeConnection, KubeRequest, KubeResponse } from '@flotilla/api-client/raw-connection';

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

export function createKubeBench() {
  const bodies = new Map<string, unknown>(Object.entries(discovery));
  /** The status code with which requests for a path fail. */
  const failures = new Map<string, number>();
  const writes: KubeRequest[] = [];
  function answer(request: KubeRequest): KubeResponse {
    const [path = ''] = request.path.split('?');
    if (request.method !== 'GET') writes.push(request);
    const status = failures.get(path);
    if (status !== undefined) return { status, body: { message: 'refused' } };
    if (request.method !== 'GET') bodies.set(path, request.body?.value);
    return { status: bodies.has(path) ? 200 : 404, body: bodies.get(path) };
  }
  const connection: KubeConnection = {
    send: (request) => Promise.resolve(answer(request)),
    stream: () => Promise.reject(new Error('this connection has no streams')),
    close: () => undefined,
  };
  return { connection, bodies, failures, writes };
}

/** Returns a YAML document with an object of the core group. */
export const manifestText = (name: string, kind = 'Pod'): string =>
  `---\n{ apiVersion: v1, kind: ${kind}, metadata: { name: ${name} } }\n`;
