/**
 * This test fixture serves the Swarm API on a loopback port, backed by the in-memory API server. A fake controller
 * accepts each new spec when its StackService is read.
 */
import { once } from 'node:events';
import { type RequestListener, createServer as createHttpServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Test } from 'tap';
import { type KubeObject, type Pod, type PodStatus, pods } from '@flotilla/api';
import type { MemoryCall, ResourceType } from '@flotilla/api-client';
import { openRestConnection, readText } from '@flotilla/api-client/rest';
import { createManualClock } from '@flotilla/base';
import { type StackServiceStatus, stackServices } from '@flotilla/compose';
import { engineListener } from '@flotilla/compose/swarm';
import { createHurriedClock, createServer } from './memory-cluster.ts';

const namespace = 'swarm';
/** The creation time of all objects, until a test advances `cluster.clock`. */
export const createdAt = '2026-01-01T00:00:00Z';

/** Returns the ID that an object has in the Docker API. */
export const dockerId = ({ metadata }: KubeObject): string => (metadata.uid ?? '').split('-').join('').slice(0, 25);

export const serviceSpec = (Name: string, container: object = {}, fields: object = {}) => ({
  Name,
  TaskTemplate: { ContainerSpec: { Image: 'i', ...container } },
  ...fields,
});

async function listen(t: Test, listener: RequestListener) {
  const server = createHttpServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const connection = openRestConnection({ server: url, userAgent: 'test' });
  t.teardown(() => {
    connection.close();
    server.closeAllConnections();
    server.close();
  });
  return { url, connection };
}

/**
 * Starts the Swarm API server for a test, and returns functions to call it and to inspect the cluster.
 * @param serveLog handles the requests for pod logs
 */
export async function startEngine(t: Test, serveLog: RequestListener = (_, response) => response.end()) {
  const [clusterClock, clock] = [createManualClock(), createHurriedClock()];
  const server = createServer(clusterClock);
  const api = server.client();
  const { connection } = await listen(t, serveLog);
  const connect = () => Promise.resolve({ client: server.client(), connection });
  const { url, connection: docker } = await listen(t, engineListener({ connect, version: '1.2.3', clock }));

  const find = async (name: string) =>
    (await api.resource(stackServices).list({ namespace })).items.find(({ metadata }) => metadata.name === name);
  async function setStatus(name: string, status: StackServiceStatus): Promise<void> {
    const object = await find(name);
    if (object) await api.resource(stackServices).updateStatus({ ...object, status: { ...object.status, ...status } });
  }
  const cluster = {
    clock: clusterClock,
    /**
     * The fields that the fake controller adds to the status when it accepts a new spec. Set it to undefined to
     * simulate that no controller is running.
     */
    verdict: {} as StackServiceStatus | undefined,
    /** A hook that runs before each call to the API server. */
    intercept: (_call: MemoryCall): unknown => undefined,
  };
  server.intercept = async (call) => {
    await cluster.intercept(call);
    // The fake controller acts only once the engine is watching, so the verdict reaches the engine as an event.
    if (call.verb !== 'watch' || call.ref.resource !== 'stackservices' || !cluster.verdict) return;
    for (const object of (await api.resource(stackServices).list({ namespace })).items) {
      const { name, generation } = object.metadata;
      if (object.status?.observedGeneration === generation) continue;
      const accepted = {
        acceptedGeneration: generation,
        currentSpec: object.spec,
        previousSpec: object.status?.currentSpec,
      };
      await setStatus(name, { observedGeneration: generation, ...accepted, ...cluster.verdict });
    }
  };

  /**
   * Sends a request to the Swarm API, and returns the response's status, headers and body. A string body is sent
   * unchanged, and any other body as JSON.
   * @param line the method and path, such as `GET /services`
   */
  async function send(line: string, body?: unknown, headers: Record<string, string> = {}) {
    const [method, path = ''] = line.split(' ');
    const text = typeof body === 'string' || body === undefined ? body : JSON.stringify(body);
    const response = await docker.send({
      method: method as 'GET',
      path,
      headers,
      body: text === undefined ? undefined : { type: 'application/json', text },
    });
    const answer = await readText(url, response);
    const isJson = response.headers['content-type'] === 'application/json' && answer !== '';
    return {
      status: response.statusCode,
      headers: response.headers,
      body: isJson ? (JSON.parse(answer) as unknown) : answer,
    };
  }

  return {
    api,
    clock,
    cluster,
    docker,
    send,
    setStatus,
    stored: (name: string) => api.resource(stackServices).get({ namespace, name }),
    objects: async <T extends KubeObject>(type: ResourceType<T>) => (await api.resource(type).list()).items,
    /** Sends a request like `send`, and returns only the status code and the body. */
    call: (...request: Parameters<typeof send>) => send(...request).then(({ status, body }) => [status, body] as const),
    get: async <T = Record<string, unknown>>(path: string) => (await send(`GET ${path}`)).body as T,
    filter: async <T>(path: string, filters: object) =>
      (await send(`GET ${path}?filters=${encodeURIComponent(JSON.stringify(filters))}`)).body as readonly T[],
    async addTask(
      name: string,
      service: string,
      status: PodStatus,
      { revision = 'r', nodeName = 'n1', ...metadata }: TaskOptions = {},
    ): Promise<Pod> {
      const labels = { 'compose.flotilla.dev/service': service, 'compose.flotilla.dev/revision': revision };
      const spec = { containers: [{ name: 'main', image: `image:${revision}` }], ...(nodeName && { nodeName }) };
      const created = await api
        .resource(pods)
        .create({ apiVersion: 'v1', kind: 'Pod', metadata: { namespace, name, labels, ...metadata }, spec });
      return api.resource(pods).updateStatus({ ...created, status });
    },
  };
}

interface TaskOptions extends Partial<Pick<Pod['metadata'], 'namespace' | 'annotations' | 'finalizers'>> {
  readonly revision?: string;
  /** The pod's node, or an empty string for an unscheduled pod. Default: `n1`. */
  readonly nodeName?: string;
}
