/**
 * The clusters whose data path is measured: the default `flotilla up`, and a server with a worker. Both run on test hosts, and in both
 * one nginx pod stands behind a LoadBalancer and an Ingress.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { RunningCluster } from '@flotilla/cluster';
import { makeCertificate } from '@flotilla/base/certificate';
import { printedJoinString, startMachine, stateDirectory } from '#e2e/machines/machines.js';
import { type Kubectl, kubectlOn } from '#e2e/machines/web-workload.js';
import type { Commands } from '#support/hosts/commands.js';
import type { Host } from '#support/hosts/host.js';
import type { Hosts } from '#support/hosts/hosts.js';
import { nginxConfig } from './nginx.ts';

export const ingressHost = 'shop.localhost';
export const podPort = 8080;
/** The address at which a node may pull from a registry on its own host. */
export const localRegistry = 'localhost:5000';
/** A node's disk has room for several images of 1 GB. */
const diskMegabytes = 16_384;
const largeFileBytes = 256 * 2 ** 20;

/**
 * A network namespace in which commands can run. They are started through a host's `commands`, with `enter` (such as an
 * `nsenter` command line) prepended to each argv.
 */
export interface Network {
  readonly commands: Commands;
  readonly enter: readonly string[];
}

export interface Site {
  /** The cluster's name, which is the prefix of its rows in the result table. */
  readonly name: 'laptop' | 'machines';
  /** The host that runs the API server and the ingress controller. */
  readonly host: Host;
  /** The host that runs the pod, and the name of its node. */
  readonly node: { readonly host: Host; readonly name: string };
  /** The path of the administrator's kubeconfig on `host`. */
  readonly kubeconfig: string;
  readonly kubectl: Kubectl;
  /** A directory that all hosts see. It has `tls.crt`, `tls.key`, and the pod's files `small` (1 KiB) and `large`. */
  readonly directory: string;
  /** The network from which users reach the cluster. */
  readonly users: Network;
  /**
   * Describes where the reference proxies (nginx and Traefik) run. `network` is their network, the same one from which
   * Flotilla's proxies connect to the pod. Load generators run in the network `clients` and reach the reference proxies
   * at `address`.
   */
  readonly peers: { readonly network: Network; readonly clients: Network; readonly address: string };
  readonly podAddress: string;
  readonly ingressAddress: string;
  readonly loadBalancerAddress: string;
}

/**
 * Starts a `flotilla up` cluster with an nginx pod on a simulated laptop. Each shell pattern in `hiddenFiles` names
 * a file that is made unavailable on that laptop.
 */
export async function openLaptop(hosts: Hosts, hiddenFiles: readonly string[] = []): Promise<Site> {
  const host = await hosts.add('laptop', { diskMegabytes });
  for (const pattern of hiddenFiles) await host.sh('mount --bind /dev/null $1', pattern);
  await host.sh('mkdir -p "$HOME/project"; cd "$HOME/project"; flotilla up --detach');
  const runningFile = await host.sh('find "$HOME" -name running.json');
  const { kubeconfig, processes } = JSON.parse(readFileSync(host.path(runningFile), 'utf8')) as RunningCluster;
  // The host has no route to pods, but the network namespace that connects the nodes has one. Enter that namespace
  // through the DNS server's process, which runs in it.
  const dnsPid = processes.find(({ component }) => component === 'dns')?.pid;
  const gateway = { commands: host, enter: ['nsenter', `--net=/proc/${dnsPid}/ns/net`] };
  const kubectl = kubectlOn(host, 'default', `--kubeconfig=${kubeconfig}`);
  return {
    name: 'laptop',
    host,
    node: { host, name: 'node-1' },
    kubeconfig,
    kubectl,
    users: { commands: host, enter: [] },
    peers: { network: gateway, clients: gateway, address: '127.0.0.1' },
    ...(await deployPod(kubectl, { directory: join(hosts.directory, 'data-path'), nodeName: 'node-1' })),
  };
}

/**
 * Starts a cluster of one server and one worker. Clients connect to the server, and the benchmark's nginx pod runs on
 * the worker.
 */
export async function openMachines(hosts: Hosts): Promise<Site> {
  const [host, workerHost] = await Promise.all([hosts.add('server'), hosts.add('worker', { diskMegabytes })]);
  mkdirSync(workerHost.path('/etc/flotilla'), { recursive: true });
  writeFileSync(workerHost.path('/etc/flotilla/registries.yaml'), `configs: { '${localRegistry}': { tls: {} } }`);
  const server = startMachine(host, 'init');
  await startMachine(workerHost, 'join', await printedJoinString(server)).ready();
  const kubectl = kubectlOn(host, 'default');
  const users = { commands: hosts.outside, enter: [] };
  return {
    name: 'machines',
    host,
    node: { host: workerHost, name: 'worker' },
    kubeconfig: `${stateDirectory}/kubeconfig`,
    kubectl,
    users,
    peers: { network: { commands: host, enter: [] }, clients: users, address: host.address },
    ...(await deployPod(kubectl, { directory: join(hosts.directory, 'data-path'), nodeName: 'worker' })),
    ingressAddress: host.address,
    loadBalancerAddress: host.address,
  };
}

interface PodOptions {
  readonly directory: string;
  readonly nodeName: string;
  /** The container image. By default the pod has no image and uses the host's programs. */
  readonly image?: string;
  /** Additional host paths to mount, keyed by their path in the container. */
  readonly mounts?: Readonly<Record<string, string>>;
}

/** Returns the pod `web`, which serves the files of `directory` and stores a PUT to `/upload` in memory. */
export function nginxPod({ directory, nodeName, image = 'none', mounts = {} }: PodOptions): object {
  const hostPaths = Object.entries({ '/www': directory, ...mounts });
  const container = {
    name: 'nginx',
    image,
    command: ['/usr/sbin/nginx', '-e', 'stderr', '-c', '/www/pod.conf'],
    volumeMounts: [
      { name: 'uploads', mountPath: '/uploads' },
      ...hostPaths.map(([mountPath], index) => ({ name: `host-${index}`, mountPath })),
    ],
  };
  const volumes = [
    { name: 'uploads', emptyDir: { medium: 'Memory' } },
    ...hostPaths.map(([, path], index) => ({ name: `host-${index}`, hostPath: { path } })),
  ];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'web', labels: { app: 'web' } },
    spec: { nodeName, containers: [container], volumes },
  };
}

/** Creates the pod, its LoadBalancer and its Ingress, and returns their addresses. */
async function deployPod(
  kubectl: Kubectl,
  { directory, nodeName }: Readonly<Record<'directory' | 'nodeName', string>>,
) {
  await writeFiles(directory);
  await kubectl.apply(nginxPod({ directory, nodeName }));
  await kubectl('expose', 'pod', 'web', '--type=LoadBalancer', `--port=${podPort}`);
  await kubectl('create', 'secret', 'tls', 'web', `--cert=${directory}/tls.crt`, `--key=${directory}/tls.key`);
  await kubectl('create', 'ingress', 'web', `--rule=${ingressHost}/*=web:${podPort},tls=web`);
  const awaitField = async (object: string, path: string): Promise<string> => {
    await kubectl('wait', object, `--for=jsonpath={${path}}`, '--timeout=180s');
    return kubectl('get', object, `--output=jsonpath={${path}}`);
  };
  const address = '.status.loadBalancer.ingress[0].ip';
  return {
    directory,
    podAddress: await awaitField('pod/web', '.status.podIP'),
    loadBalancerAddress: await awaitField('service/web', address),
    ingressAddress: await awaitField('ingress/web', address),
  };
}

/** Creates `directory` and writes the files that the benchmark's nginx pod serves. */
export async function writeFiles(directory: string): Promise<void> {
  const { certificate, key } = await makeCertificate({
    subject: { commonName: ingressHost },
    purpose: { type: 'self-signed-server', hosts: [ingressHost] },
    notBefore: new Date(0),
    notAfter: new Date(Date.now() + 86_400_000),
  });
  const files = {
    small: Buffer.alloc(1024),
    large: Buffer.alloc(largeFileBytes),
    'tls.crt': certificate,
    'tls.key': key,
    'pod.conf': nginxConfig(
      '/tmp',
      `server { listen ${podPort}; root /www;
      location /upload { root /uploads; client_body_temp_path /uploads; dav_methods PUT; client_max_body_size 0; } }`,
    ),
  };
  mkdirSync(directory);
  for (const [name, content] of Object.entries(files)) writeFileSync(join(directory, name), content);
}
