/** Reads and waits for objects of a cluster. Polling goes straight to the API: a kubectl for each poll would keep a core busy. */
import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { type IncomingMessage, get } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type Pod, leases, pods, services } from '@flotilla/api';
import { type ApiClient, createApiClient, isNotFound, loadKubeconfig } from '@flotilla/api-client';
import { errorCodeOf, timeoutSignal } from '@flotilla/base';
import type { Cluster } from './cluster.ts';
import { timeoutMs, until } from './until.ts';

/** One client per kubeconfig. An idle client does not keep the process alive. */
const clients = new Map<string, ApiClient>();

/** Returns the administrator's client. */
export async function adminClient({ kubeconfig }: Cluster): Promise<ApiClient> {
  const client =
    clients.get(kubeconfig) ?? createApiClient({ ...(await loadKubeconfig(kubeconfig)), transport: 'rest', timeoutMs });
  clients.set(kubeconfig, client);
  return client;
}

/** Like `until`, with longer pauses: each read of the API costs the cluster some 10 ms of CPU. */
export function pollApi(what: string, condition: () => Promise<boolean>): Promise<void> {
  return until(what, condition, 200);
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

/** Waits until exactly so many pods exist and all are ready. */
export async function untilReady(cluster: Cluster, count: number, selector?: string): Promise<readonly Pod[]> {
  let found: readonly Pod[] = [];
  await pollApi(`${count} pods are ready`, async () => {
    found = await listPods(cluster, selector);
    return found.length === count && found.every(isReady);
  });
  return found;
}

/** The whole output of a pod that runs the script. */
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

/** The URL at which the service's load balancer answers on this machine. */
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
 * One GET over a connection of its own. It does not use `fetch`: on Node 20 the first `fetch` of a process never ends if the server closes
 * the connection at once, as a load balancer without pods does.
 */
export async function fetchText(url: string): Promise<string> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(url, { agent: false, signal: timeoutSignal(timeoutMs) }, resolve).on('error', reject);
  });
  return await text(response);
}

/** Like {@link fetchText}, but returns '' while nothing serves the URL. */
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

/** Waits for another leader than `otherThan`, and returns it. */
export async function untilLed(cluster: Cluster, election: string, otherThan = ''): Promise<string> {
  let leader = '';
  await pollApi(`${election} is led`, async () => {
    leader = await readLeaseHolder(cluster, election);
    return leader !== '' && leader !== otherThan;
  });
  return leader;
}

/** The component that leads the store. */
export async function leadingBrain(cluster: Cluster): Promise<string> {
  const { stdout } = await cluster.etcdctl('endpoint', 'status', '-w', 'json');
  const statuses = JSON.parse(stdout) as {
    Endpoint: string;
    Status: { leader: number; header: { member_id: number } };
  }[];
  const leading = statuses.find(({ Status }) => Status.leader === Status.header.member_id);
  return `brain-${cluster.store.endpoints.indexOf(leading?.Endpoint ?? '') + 1}`;
}
