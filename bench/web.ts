/**
 * Deploys and observes `examples/web.yaml` for the benchmarks. It calls the API directly, so that the startup time of a
 * kubectl process is not measured.
 */
import { readFileSync } from 'node:fs';
import { type Deployment, type Pod, type Service, deployments, pods, services } from '@flotilla/api';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { markHandled } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { parseAllDocuments } from 'yaml';
import { type Cluster, type Teardown, exampleManifest } from '#support/cluster.js';
import { fetchText, isReady } from '#support/objects.js';

export const webReplicas = 3;

const at = { namespace: 'default', name: 'web' } as const;
const selection = { namespace: 'default', labelSelector: 'app=web' } as const;

export async function openApi(scope: Teardown, cluster: Cluster): Promise<ApiClient> {
  const api = createApiClient({ ...(await loadKubeconfig(cluster.kubeconfig)), transport: 'rest' });
  scope.teardown(() => api.close());
  return api;
}

/** Creates the Deployment and the Service of `examples/web.yaml` in the default namespace. */
export async function createWeb(api: ApiClient): Promise<void> {
  const [deployment, service] = [...parseAllDocuments(readFileSync(exampleManifest, 'utf8'))].map(
    (document) => document.toJS() as Deployment | Service,
  );
  if (deployment?.kind !== 'Deployment' || service?.kind !== 'Service') {
    throw new Error(`${exampleManifest} is no longer a Deployment and a Service`);
  }
  await api.resource(deployments).create(inDefault(deployment as Deployment));
  await api.resource(services).create(inDefault(service as Service));
}

function inDefault<T extends Deployment | Service>(object: T): T {
  return { ...object, metadata: { ...object.metadata, namespace: at.namespace } };
}

/** Deletes the example's Deployment and Service, and waits until all its pods have been removed. */
export async function deleteWeb(api: ApiClient): Promise<void> {
  await api.resource(deployments).delete(at);
  await api.resource(services).delete(at);
  await until('no pod is left', async () => (await webPods(api)).length, { equals: 0 });
}

export async function webPods(api: ApiClient): Promise<readonly Pod[]> {
  return (await api.resource(pods).list(selection)).items;
}

export async function untilWebReady(api: ApiClient): Promise<void> {
  await until('the pods are ready', async () => (await webPods(api)).filter(isReady).length === webReplicas);
}

export interface PodMoments {
  /** The `performance.now()` time at which all pods were Running. `readyMs` is the time at which all were Ready. */
  readonly runningMs: number;
  readonly readyMs: number;
}

/**
 * Starts watching the example's pods, and resolves as soon as the watch has been started.
 * @returns an object whose `ready` promise resolves when all pods are Ready
 */
export async function watchWeb(api: ApiClient, signal: AbortSignal): Promise<{ readonly ready: Promise<PodMoments> }> {
  const { resourceVersion } = await api.resource(pods).list(selection);
  const ready = followPods(api, { resourceVersion, signal });
  // Prevent an unhandled rejection. The caller awaits `ready` later and receives any error then.
  markHandled(ready);
  return { ready };
}

async function followPods(
  api: ApiClient,
  from: { readonly resourceVersion: string; readonly signal: AbortSignal },
): Promise<PodMoments> {
  const present = new Map<string, Pod>();
  const all = (condition: (pod: Pod) => boolean): boolean =>
    [...present.values()].filter(condition).length === webReplicas;
  let runningMs: number | undefined;
  for await (const { type, object } of api.resource(pods).watch({ ...selection, ...from })) {
    const now = performance.now();
    if (type === 'DELETED') present.delete(object.metadata.name);
    else if (type !== 'BOOKMARK') present.set(object.metadata.name, object);
    if (all(({ status }) => status?.phase === 'Running')) runningMs ??= now;
    if (runningMs !== undefined && all(isReady)) return { runningMs, readyMs: now };
  }
  throw new Error('the watch ended before the pods were ready');
}

export interface AnswerMoments {
  /**
   * The `performance.now()` time of the Service's first response. `allMs` is the time by which every replica had
   * responded.
   */
  readonly firstMs: number;
  readonly allMs: number;
}

const askAgainMs = 10;

/** Sends requests to the Service's load balancer address until every replica has responded at least once. */
export async function untilAnswered(api: ApiClient, signal: AbortSignal): Promise<AnswerMoments> {
  let url = '';
  await until('the service has an address', async () => {
    const { spec, status } = await api.resource(services).get(at);
    const address = status?.loadBalancer?.ingress?.[0]?.ip;
    url = `http://${address}:${spec.ports?.[0]?.port}/`;
    return address !== undefined;
  });
  const answers = new Set<string>();
  let firstMs: number | undefined;
  while (!signal.aborted) {
    // Ignore errors and retry: a refused or closed connection means that the Service has no ready endpoint yet.
    const answer = await fetchText(url).catch(() => undefined);
    if (answer !== undefined) {
      const now = performance.now();
      firstMs ??= now;
      if (answers.add(answer).size === webReplicas) return { firstMs, allMs: now };
    } else {
      await new Promise((resolve) => setTimeout(resolve, askAgainMs));
    }
  }
  throw new Error(`${answers.size} of ${webReplicas} replicas have answered at ${url}`);
}
