/**
 * Functions that read a test cluster's objects and wait for them to change. They poll the API directly, because
 * starting kubectl for each poll would keep a CPU core busy.
 */
import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { type IncomingMessage, get } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type Pod, leases, pods, services } from '@flotilla/api';
import { type ApiClient, createApiClient, isNotFound, loadKubeconfig } from '@flotilla/api-client';
import { errorCodeOf, timeoutSignal } from '@flotilla/base';
import { timeoutMs, until } from '@flotilla/base/test/support/until';
import type { Cluster } from './cluster.ts';

/**
 * Cached API clients, by kubeconfig path. They are never closed, because an idle client does not keep the process
 * alive.
 */
const clients = new Map<string, ApiClient>();

/** Returns an API client with the cluster administrator's credentials. */
export async function adminClient({ kubeconfig }: Cluster): Promise<ApiClient> {
  const client =
    clients.get(kubeconfig) ?? createApiClient({ ...(await loadKubeconfig(kubeconfig)), transport: 'rest', timeoutMs });
  clients.set(kubeconfig, client);
  return client;
}

/**
 * Polls `condition` like `until`, but only every 200 ms, because each API read costs the cluster about 10 ms of CPU
 * time.
 */
export function pollApi(what: string, condition: () => Promise<boolean>): Promise<void> {
  return until(what, condition, { pauseMs: 200 });
}

/** Returns kubectl's output, and throws if it fails. */
export async function kubectlOutput(cluster: Cluster, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cluster.kubectl(...args);
  if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
  return stdout;
}

/** Runs `kubectl apply`, and throws if it fails. */
export async function apply(cluster: Cluster, ...items: readonly object[]): Promise<void> {
  const file = join(cluster.directory, `${randomUUID()}.json`);
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }), { mode: 0o644 });
  await kubectlOutput(cluster, 'apply', '-f', file);
}

export async function listPods(cluster: Cluster, labelSelector = 'app=web'): Promise<readonly Pod[]> {
  const { items } = await (
    await adminClient(cluster)
  )
    .resource(pods)
    .list({ namespace: cluster.namespace, labelSelector });
  return items;
}

export function isReady({ metadata, status }: Pod): boolean {
  if (metadata.deletionTimestamp !== undefined) return false;
  return status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') === true;
}

/**
 * Waits until exactly `count` pods match `selector` (by default `app=web`) and all of them are ready. Returns the pods.
 */
export async function untilReady(cluster: Cluster, count: number, selector?: string): Promise<readonly Pod[]> {
  let found: readonly Pod[] = [];
  await pollApi(`${count} pods are ready`, async () => {
    found = await listPods(cluster, selector);
    return found.length === count && found.every(isReady);
  });
  return found;
}

/** Runs a shell script in a new pod, waits until the pod has finished, and returns its log. */
export async function runScriptInPod(cluster: Cluster, name: string, script: string, image = 'none'): Promise<string> {
  await kubectlOutput(
    cluster,
    'run',
    name,
    `--image=${image}`,
    '--restart=Never',
    '--command',
    '--',
    'sh',
    '-c',
    script,
  );
  await pollApi(`${name} has ended`, async () => {
    const [pod] = await listPods(cluster, `run=${name}`);
    return pod?.status?.phase === 'Succeeded' || pod?.status?.phase === 'Failed';
  });
  return kubectlOutput(cluster, 'logs', name);
}

/** Waits until a LoadBalancer Service has an address, and returns the URL at which it answers on this machine. */
export async function serviceUrl(cluster: Cluster, name = 'web'): Promise<string> {
  const client = await adminClient(cluster);
  let address: string | undefined;
  let port: number | undefined;
  await pollApi('the service has an address', async () => {
    const { spec, status } = await client.resource(services).get({ namespace: cluster.namespace, name });
    address = status?.loadBalancer?.ingress?.[0]?.ip;
    port = spec.ports?.[0]?.port;
    return address !== undefined;
  });
  return `http://${address}:${port}/`;
}

/**
 * Sends a GET request on a new connection and returns the body. It avoids the global `fetch`, because on Node 20 a
 * process's first `fetch` hangs forever if the server closes the connection immediately, as a load balancer without
 * pods does.
 */
export async function fetchText(url: string): Promise<string> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(url, { agent: false, signal: timeoutSignal(timeoutMs) }, resolve).on('error', reject);
  });
  return await text(response);
}

/** Like {@link fetchText}, but returns an empty string if the connection is refused or reset. */
export async function tryFetchText(url: string): Promise<string> {
  try {
    return await fetchText(url);
  } catch (error) {
    if (['ECONNREFUSED', 'ECONNRESET', 'EPIPE'].includes(errorCodeOf(error) ?? '')) return '';
    throw error;
  }
}

/** Returns the holder of a component's Lease, or '' if there is none. */
export async function readLeaseHolder(cluster: Cluster, election: string): Promise<string> {
  const client = await adminClient(cluster);
  try {
    const { spec } = await client.resource(leases).get({ namespace: 'kube-system', name: election });
    return spec?.holderIdentity ?? '';
  } catch (error) {
    if (isNotFound(error)) return '';
    throw error;
  }
}

/** Waits until the Lease `election` has a holder other than `otherThan`, and returns that holder. */
export async function untilLed(cluster: Cluster, election: string, otherThan = ''): Promise<string> {
  let leader = '';
  await pollApi(`${election} is led`, async () => {
    leader = await readLeaseHolder(cluster, election);
    return leader !== '' && leader !== otherThan;
  });
  return leader;
}

/** Returns the component name, such as `store-2`, of the store member that is the Raft leader. */
export async function leadingStore(cluster: Cluster): Promise<string> {
  const { stdout } = await cluster.etcdctl('endpoint', 'status', '-w', 'json');
  const statuses = JSON.parse(stdout) as {
    Endpoint: string;
    Status: { leader: number; header: { member_id: number } };
  }[];
  const leading = statuses.find(({ Status }) => Status.leader === Status.header.member_id);
  return `store-${cluster.store.endpoints.indexOf(leading?.Endpoint ?? '') + 1}`;
}
