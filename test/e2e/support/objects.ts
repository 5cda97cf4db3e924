/** Questions about a cluster, answered by kubectl. */
import { type IncomingMessage, get } from 'node:http';
import { text } from 'node:stream/consumers';
import type { Pod, Service } from '@flotilla/api';
import { timeoutSignal } from '@flotilla/base';
import type { Cluster } from './cluster.ts';
import { patienceMs, until } from './until.ts';

export async function podsOf(cluster: Cluster, selector = 'app=web'): Promise<readonly Pod[]> {
  const list = (await cluster.kubectlJson('get', 'pods', '-l', selector)) as { items: Pod[] };
  return list.items;
}

export function isReady({ metadata, status }: Pod): boolean {
  if (metadata.deletionTimestamp !== undefined) return false;
  return status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') === true;
}

/** Waits until exactly so many pods exist and all are ready. */
export async function untilReady(cluster: Cluster, count: number, selector?: string): Promise<readonly Pod[]> {
  let pods: readonly Pod[] = [];
  await until(`${count} pods are ready`, async () => {
    pods = await podsOf(cluster, selector);
    return pods.length === count && pods.every(isReady);
  });
  return pods;
}

/** The whole output of a pod that runs the script. */
export async function outputOf(cluster: Cluster, name: string, script: string): Promise<string> {
  await cluster.kubectl('run', name, '--image=none', '--restart=Never', '--command', '--', 'sh', '-c', script);
  await until(`${name} has ended`, async () => {
    const { stdout } = await cluster.kubectl('get', 'pod', name, '-o', 'jsonpath={.status.phase}');
    return stdout === 'Succeeded' || stdout === 'Failed';
  });
  return (await cluster.kubectl('logs', name)).stdout;
}

/** The URL at which the service's load balancer answers on this machine. */
export async function serviceUrl(cluster: Cluster, name = 'web'): Promise<string> {
  let address: string | undefined;
  let port: number | undefined;
  await until('the service has an address', async () => {
    const { spec, status } = (await cluster.kubectlJson('get', 'service', name)) as Service;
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
    get(url, { agent: false, signal: timeoutSignal(patienceMs) }, resolve).on('error', reject);
  });
  return await text(response);
}

/** Returns the holder of a component's Lease: the leader as people see it. */
export async function leaderOf(cluster: Cluster, election: string): Promise<string> {
  const output = 'jsonpath={.spec.holderIdentity}';
  const { code, stdout } = await cluster.kubectl('get', 'lease', election, '-n', 'kube-system', '-o', output);
  return code === 0 ? stdout : '';
}

/** Waits for another leader than `otherThan`, and returns it. */
export async function untilLed(cluster: Cluster, election: string, otherThan = ''): Promise<string> {
  let leader = '';
  await until(`${election} is led`, async () => {
    leader = await leaderOf(cluster, election);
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
