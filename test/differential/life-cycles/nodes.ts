/** Starts an API server, and a node on its own test host for each kubelet that is compared. Pods name their nodes. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Pod, findCondition, nodes, pods, serviceAccounts } from '@flotilla/api';
import { type ApiClient, createInformer, unlessNotFound } from '@flotilla/api-client';
import { createTaskGroup } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import type { Teardown } from '../../support/cluster.ts';
import { type ControlPlane, adminKubeconfig, startControlPlane } from '../../support/control-plane/control-plane.ts';
import { startKubelet, writeCniConfig } from '../../support/control-plane/worker.ts';
import type { Daemon } from '../../support/hosts/commands.ts';
import type { Host } from '../../support/hosts/host.ts';
import { actorImage } from './life-cycle.ts';

const podCidr = '10.244.0.0/24';
const kubeletFlags = {
  // The real kubelet panics in a resize without cgroups for pods. The feature gate is on by default from 1.35.
  real: ['--cgroups-per-qos=true', '--feature-gates=ContainerRestartRules=true', '--housekeeping-interval=1m'],
  containerd: [],
  sandbox: ['--runtime=sandbox', `--pod-cidr=${podCidr}`, '--cni-conf-dir=', '--pod-routes=none'],
};

/** The real kubelet on containerd, or Flotilla's kubelet on one of its runtimes. */
export type NodeName = keyof typeof kubeletFlags;

export interface TestNode {
  readonly name: NodeName;
  readonly host: Host;
  /** Kills the kubelet, awaits `meanwhile`, and waits until a new kubelet is healthy. */
  restartKubelet(meanwhile: () => Promise<unknown>): Promise<void>;
}

export interface Testbed {
  readonly api: ApiClient;
  /** A temporary directory. */
  readonly directory: string;
  /** Returns a node, which the first call starts. */
  node(name: NodeName): Promise<TestNode>;
  cachedPod(name: string): Pod | undefined;
  describeCpuUse(): Promise<string>;
}

export const actorSource = fileURLToPath(new URL('../../../test/differential/life-cycles/actor.c', import.meta.url));

export async function startTestbed(t: Teardown): Promise<Testbed> {
  const plane = await startControlPlane(t, { store: 'flotilla', apiserver: 'flotilla' });
  const { api } = plane;
  const metadata = { namespace: 'default', name: 'default' };
  await api.resource(serviceAccounts).create({ apiVersion: 'v1', kind: 'ServiceAccount', metadata });
  const archive = await buildImages(plane);
  const group = createTaskGroup();
  t.teardown(() => group.close());
  const cache = createInformer<Pod>(api, pods, { indexers: { name: (pod) => [pod.metadata.name] } });
  cache.start(group);
  const started: Partial<Record<NodeName, Promise<TestNode>>> = {};
  return {
    api,
    directory: plane.hosts.directory,
    node: (name) => (started[name] ??= startNode(plane, name, archive)),
    cachedPod: (name) => cache.byIndex('name', name)[0],
    async describeCpuUse() {
      const all = [plane, ...(await Promise.all(Object.values(started)))];
      return all.map(({ host }) => `${host.name} ${host.cpuSeconds().toFixed(0)} s`).join(', ');
    },
  };
}

async function buildImages({ host, hosts }: ControlPlane): Promise<string> {
  const program = join(hosts.directory, 'actor');
  await host.sh('cc -static -s -o "$1" "$2"', program, actorSource);
  const layers = [await packTar([{ name: 'actor', mode: 0o755, text: readFileSync(program) }])];
  const images = ['one', 'two'].map((tag) => ({ name: actorImage(tag), layers, config: { Env: [`TAG=${tag}`] } }));
  await writeImageArchive(`${program}.tar`, images);
  return `${program}.tar`;
}

async function startNode(plane: ControlPlane, name: NodeName, archive: string): Promise<TestNode> {
  const host = await plane.hosts.add(name, { diskMegabytes: 16_384 });
  writeKubeletFiles(plane, host);
  if (name === 'sandbox') await host.sh('flotilla image load "$1"', archive);
  else {
    await writeCniConfig(host, podCidr);
    // In memory, containerd's many syncs don't make the pods wait for each other.
    await host.sh('mkdir -p "$1"; mount -t tmpfs tmpfs "$1"', '/var/lib/containerd');
    await plane.hosts.startContainerd(host);
    await host.sh('ctr --namespace k8s.io images import "$1"', archive);
  }
  const start = async (): Promise<Daemon> => {
    const daemon = startKubelet(host, name === 'real' ? 'real' : 'flotilla', kubeletFlags[name]);
    const isReady = async (): Promise<boolean> => {
      if (daemon.hasExited()) throw new Error(`the kubelet has exited:\n${daemon.output().slice(-4000)}`);
      const node = await unlessNotFound(plane.api.resource(nodes).get({ name }));
      if (!node || findCondition(node, 'Ready')?.status !== 'True') return false;
      return (await host.run(['curl', '--fail', 'http://127.0.0.1:10248/healthz'])).code === 0;
    };
    await until(`the node ${name} is ready`, isReady, { pauseMs: 1000 });
    return daemon;
  };
  let kubelet = await start();
  return {
    name,
    host,
    async restartKubelet(meanwhile) {
      await kubelet.stop('SIGKILL');
      await meanwhile();
      kubelet = await start();
    },
  };
}

/** Writes the files that `kubeadm join` would, which saves running a controller manager. */
function writeKubeletFiles(plane: ControlPlane, host: Host): void {
  const clientCAFile = '/etc/kubernetes/pki/ca.crt';
  const config = {
    apiVersion: 'kubelet.config.k8s.io/v1beta1',
    kind: 'KubeletConfiguration',
    authentication: { x509: { clientCAFile } },
    maxPods: 250,
  };
  const files = {
    [clientCAFile]: plane.tls.ca,
    '/etc/kubernetes/kubelet.conf': readFileSync(plane.host.path(adminKubeconfig)),
    '/var/lib/kubelet/kubeadm-flags.env': '',
    '/var/lib/kubelet/config.yaml': JSON.stringify(config),
  };
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(host.path(path)), { recursive: true });
    writeFileSync(host.path(path), content);
  }
}
