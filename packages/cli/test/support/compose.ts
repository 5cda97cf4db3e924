/**
 * Sets up a Compose project in the working directory, and a fake cluster in which the test simulates the StackService
 * controller and the kubelets.
 */
import { write } from './home.ts';
import { once } from 'node:events';
import {
  type CustomResourceDefinition,
  customKinds,
  customResourceDefinitions,
  definitionSource,
  pods,
  serviceLabel,
} from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { type StackService, stackServices } from '@flotilla/compose';
import { stackServiceDefinition } from '@flotilla/compose/controller';
import type { Test } from 'tap';
import { type WebSocket, WebSocketServer } from 'ws';
import { type Sent, pod, serveApi } from './api.ts';

const created = await createMemoryServer()
  .client()
  .resource(customResourceDefinitions)
  .create(stackServiceDefinition as CustomResourceDefinition);
const definition = { ...created, status: { conditions: [], storedVersions: [], acceptedNames: created.spec.names } };
const kinds = customKinds(definitionSource(definition, () => definition));

export interface Execution {
  readonly pod: string;
  readonly command: readonly string[];
  readonly input: Buffer;
}

export const container = (state: object, more: object = {}) => ({
  containerStatuses: [{ name: 'app', state, ready: true, restartCount: 0, ...more }],
});

export function endExec(socket: WebSocket, exitCode: number | null, stderr = ''): void {
  const status = { details: { causes: [{ reason: 'ExitCode', message: String(exitCode) }] } };
  if (stderr !== '') socket.send(Buffer.from(`\x02${stderr}`));
  socket.send(Buffer.from(`\x03${JSON.stringify(status)}`));
  socket.close();
}

/**
 * Writes a compose file and starts a fake cluster for it.
 * @param services the services of the compose file. A service without `build` gets the image `NAME:1` by default.
 */
export async function serveProject(t: Test, services: Record<string, object>, more: object = {}) {
  const api = await serveApi(t, { customKinds: kinds });
  const namespace = 'shop';
  const writeFile = (all: Record<string, object>): void =>
    void write('compose.yaml', {
      services: Object.fromEntries(
        Object.entries(all).map(([name, one]) => [name, 'build' in one ? one : { image: `${name}:1`, ...one }]),
      ),
      ...more,
    });
  writeFile(services);
  const cluster = {
    /** Statuses by service name. A service listed here gets this status and no pods, instead of becoming ready. */
    statuses: {} as Record<string, object>,
    runtime: 'sandbox',
    /** The images that nodes fail to pull. */
    absentImages: [] as string[],
    /** The names of the services that the fake controller has started, in order. */
    started: [] as string[],
    executions: [] as Execution[],
    /** The exit code of commands that are executed in pods. If it is undefined, the commands never exit. */
    exitCode: 0 as number | undefined,
    /** If set, this function serves the commands that are executed in pods, and `exitCode` is ignored. */
    onExec: undefined as ((socket: WebSocket, url: URL) => void) | undefined,
  };

  async function reconcile(
    { metadata: { name, generation }, spec, status }: StackService,
    isGone: boolean,
  ): Promise<void> {
    if (!isGone && status?.observedGeneration === generation) return;
    for (const { metadata } of (await api.client.resource(pods).list({ labelSelector: `${serviceLabel}=${name}` }))
      .items)
      await api.client.resource(pods).delete(metadata, { gracePeriodSeconds: 0 });
    if (isGone) return;
    const given = spec.stopped ? { phase: 'Stopped' } : cluster.statuses[name];
    if (!spec.stopped) cluster.started.push(name);
    const hooks = spec.task.preStop && { lifecycle: { preStop: { exec: { command: spec.task.preStop } } } };
    for (let slot = 1; !given && slot <= (spec.replicas ?? 1); slot++) {
      const running = { phase: 'Running', ...container({ running: {} }, { containerID: `${cluster.runtime}://1` }) };
      api.routes.set(
        `/api/v1/namespaces/shop/pods/${name}-p${slot}/log`,
        ({ query }: Sent) => `${['log', new URLSearchParams(query).toString()].join(' ').trim()}\n`,
      );
      await api.put(
        pod(`${name}-p${slot}`, {
          metadata: { namespace, labels: { [serviceLabel]: name } },
          spec: { nodeName: 'n', containers: [{ name: 'app', image: spec.task.image, ...hooks }] },
          status: running,
        }),
      );
    }
    await api.setStatus(
      'StackService',
      { namespace, name },
      {
        observedGeneration: generation,
        acceptedGeneration: generation,
        phase: 'Ready',
        message: null,
        ports: spec.ports,
        ...given,
      },
    );
  }
  const stop = new AbortController();
  const controller = (async () => {
    for await (const { type, object } of api.client.resource(stackServices).watch({ signal: stop.signal }))
      await reconcile(object, type === 'DELETED');
  })().catch((error: unknown) => void (stop.signal.aborted || t.error(error)));

  const puller = (async () => {
    for await (const { type, object } of api.client.resource(pods).watch({ signal: stop.signal })) {
      const { name, image = '' } = object.spec.containers[0] ?? {};
      if (type !== 'ADDED' || (name !== 'pull' && name !== 'logs')) continue;
      const status = cluster.absentImages.includes(image)
        ? container({ waiting: { reason: 'ErrImagePull' } })
        : container({}, { imageID: image });
      await api.setStatus(
        'Pod',
        { namespace, name: object.metadata.name },
        { startTime: '2026-01-01T00:00:00Z', ...status },
      );
    }
  })().catch((error: unknown) => void (stop.signal.aborted || t.error(error)));

  const sockets = new WebSocketServer({ server: api.server }).on('connection', (socket, { url = '' }) => {
    if (cluster.onExec) return cluster.onExec(socket, new URL(url, api.url));
    const { pathname, searchParams } = new URL(url, api.url);
    const chunks: Buffer[] = [];
    const end = (): void => {
      const { exitCode } = cluster;
      cluster.executions.push({
        pod: pathname.split('/').at(-2) ?? '',
        command: searchParams.getAll('command'),
        input: Buffer.concat(chunks),
      });
      if (exitCode !== undefined) endExec(socket, exitCode, exitCode === 0 ? '' : 'it failed\n');
    };
    if (searchParams.get('stdin') !== 'true') end();
    socket.on('message', (message: Buffer) => (message[0] === 255 ? end() : chunks.push(message.subarray(1))));
  });
  t.teardown(async () => {
    stop.abort();
    await Promise.all([controller, puller]);
    for (const socket of sockets.clients) socket.terminate();
    sockets.close();
    await once(sockets, 'close');
  });

  return Object.assign(cluster, {
    api,
    writeFile,
    service: (name: string) => api.client.resource(stackServices).get({ namespace, name }),
    /** Simulates that the container of the service's first replica exits with `exitCode`. */
    async exit(name: string, exitCode: number): Promise<void> {
      const ended = container({ terminated: { exitCode } }, { ready: false });
      const replicas = { desired: 1, running: 1, ready: 1, completed: 0 };
      await api.setStatus('StackService', { namespace, name }, { replicas });
      await api.setStatus(
        'Pod',
        { namespace, name: `${name}-p1` },
        { phase: exitCode === 0 ? 'Succeeded' : 'Failed', ...ended },
      );
      await api.setStatus('StackService', { namespace, name }, { phase: exitCode === 0 ? 'Completed' : 'Failed' });
    },
  });
}
