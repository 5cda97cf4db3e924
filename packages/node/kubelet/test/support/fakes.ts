/** Builds the objects and collaborators of unit tests from only the fields that matter to a test. */
import { EventEmitter, on } from 'node:events';
import {
  ApiError,
  type Container,
  type DockerOptions,
  type KubeObject,
  type Pod,
  dockerAnnotation,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import type { ContainerView, PodView, SandboxView } from '@flotilla/kubelet';
import type { Fixture } from './fixture.ts';

/** Makes every field optional, at any depth. */
export type Sketch<T> = T extends (...args: infer A) => unknown
  ? (...args: A) => unknown
  : T extends readonly (infer Item)[]
    ? readonly Sketch<Item>[]
    : T extends object
      ? { readonly [K in keyof T]?: Sketch<T[K]> | undefined }
      : T;

export const fake = <T>(sketch: NoInfer<Sketch<T>>): T => sketch as T;

/** A pod's spec, beside its other parts. `main` is its only container, unless `containers` is set. */
export type PodSketch = Sketch<
  Pod['spec'] & Pick<Pod, 'metadata' | 'status'> & { name: string; main: Container; docker: DockerOptions }
>;

export function podWith({ name = 'web', main, docker, metadata, status, ...spec }: PodSketch = {}): Pod {
  return fake({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace: 'shop', uid: `${name}-uid`, ...(docker && dockerMetadata(docker)), ...metadata },
    spec: { containers: [{ name: 'main', image: 'app:1', ...main }], ...spec },
    ...(status && { status }),
  });
}

/** Returns a pod together with its first container. */
export function containerWith(sketch: PodSketch = {}) {
  const pod = podWith(sketch);
  return { pod, container: pod.spec.containers[0] as Container };
}

export const dockerMetadata = (options: object) => ({ annotations: { [dockerAnnotation]: JSON.stringify(options) } });
export const staticPod = { metadata: { annotations: { 'kubernetes.io/config.source': 'file' } } };
export const sidecar = { name: 'sidecar', restartPolicy: 'Always' };
export const tenantNamespace = { metadata: { labels: { 'pod-security.kubernetes.io/enforce': 'baseline' } } };
export const sandbox: SandboxView = {
  id: 'box',
  attempt: 0,
  ready: true,
  address: '10.0.0.5',
  addresses: ['10.0.0.5'],
};
export const viewOf = (...containers: readonly ContainerView[]): PodView => ({ sandboxes: [sandbox], containers });

export function running(name = 'main', more: Partial<ContainerView> = {}): ContainerView {
  const end = { finishedAtMs: 2000, exitCode: 0, reason: '', message: '', logPath: '' };
  return {
    id: `${name}-${more.attempt ?? 0}`,
    name,
    attempt: 0,
    sandboxId: 'box',
    imageRef: 'sha',
    state: 'CONTAINER_RUNNING',
    startedAtMs: 1000,
    ...end,
    ...more,
  };
}

export const exited = (name: string, exitCode: number, more: Partial<ContainerView> = {}): ContainerView =>
  running(name, { state: 'CONTAINER_EXITED', exitCode, ...more });

export const apiError = (reason: string): ApiError => new ApiError(fake({ reason, message: reason }));

/**
 * Returns a client that serves `objects`, whose keys are `Kind/name` or `Kind/namespace/name`. It records writes without
 * applying them. Its calls can be intercepted under names such as `get Node`.
 */
export function fakeClient(f: Fixture, objects: Record<string, object | undefined> = {}): ApiClient {
  return fake({
    resource({ kind }) {
      const get = async ({ namespace, name }: KubeObject['metadata']) =>
        objects[[kind, namespace, name].filter(Boolean).join('/')] ?? Promise.reject(apiError('NotFound'));
      const list = async () => ({
        items: Object.keys(objects)
          .filter((key) => key.startsWith(`${kind}/`))
          .map((key) => objects[key]),
      });
      return {
        get: f.stub(`get ${kind}`, get),
        list: f.spy(`list ${kind}`, list),
        create: f.spy(`create ${kind}`, async (object: object) => ({ ...object, ...objects[kind] })),
        update: f.spy(`update ${kind}`, async (object) => object),
        patch: f.spy(`patch ${kind}`, get),
        delete: f.spy(`delete ${kind}`),
        subresource: (name: string) => ({ create: f.spy(`create ${name}`, async () => objects[name]) }),
      };
    },
  });
}

/** Lets a client list and watch one kind. `notify` sends its objects to the watch, and `selectors` records the lists. */
export function withWatch(inner: ApiClient, kind: string, read: () => readonly object[]) {
  const selectors: string[] = [];
  const changes = new EventEmitter();
  const list = async ({ fieldSelector }: { fieldSelector: string }) => {
    selectors.push(fieldSelector);
    return { items: structuredClone(read()), resourceVersion: '1', continue: '' };
  };
  async function* watch({ signal }: { signal: AbortSignal }) {
    for await (const _ of on(changes, 'change', { signal }))
      for (const object of structuredClone(read())) yield { type: 'MODIFIED', object };
  }
  const client = fake<ApiClient>({
    resource: (type) => ({ ...inner.resource(type), ...(type.kind === kind && { type, list, watch }) }),
  });
  return { client, selectors, notify: () => void changes.emit('change') };
}
