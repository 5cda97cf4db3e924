/**
 * Joins a test host to the cluster as a worker node with `kubeadm join`. The node runs containerd, and either the real
 * kubelet or Flotilla's.
 */
import { fileURLToPath } from 'node:url';
import { nodes } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import type { Daemon } from '../hosts/commands.ts';
import type { Host } from '../hosts/host.ts';
import type { Hosts } from '../hosts/hosts.ts';
import { kubernetesProgram } from '../programs.ts';
import type { Maker } from './control-plane.ts';

export interface WorkerOptions {
  readonly hosts: Hosts;
  readonly api: ApiClient;
  /** The output of `kubeadm token create --print-join-command`. */
  readonly joinCommand: string;
  readonly name: string;
  readonly kubelet: Maker;
  /** Flags that override the kubelet's others. Default: none. */
  readonly flags?: readonly string[];
  /** Adds the host, and starts containerd on it. Default: containerd has only the BusyBox image. */
  readonly addHost?: (hosts: Hosts, name: string) => Promise<Host>;
}

export interface Worker {
  readonly host: Host;
  /** The output of `kubeadm join`. */
  readonly joined: string;
  /** The most recently started kubelet process. */
  readonly kubelet: Daemon;
  /** Stops the kubelet, awaits `meanwhile`, and starts the kubelet again. */
  readonly restart: (meanwhile: () => Promise<unknown>) => Promise<void>;
}

const kubeletScript = fileURLToPath(new URL('../../../test/support/control-plane/kubelet.sh', import.meta.url));

/** Starts a kubelet, which waits until the files that `kubeadm join` writes exist on the host. */
export function startKubelet(host: Host, maker: Maker, flags: readonly string[] = []): Daemon {
  const program = maker === 'real' ? kubernetesProgram('kubelet') : maker;
  return host.start(['sh', kubeletScript, program, ...flags]);
}

export async function writeCniConfig(host: Host, podCidr: string): Promise<void> {
  const ipam = { type: 'host-local', subnet: podCidr, routes: [{ dst: '0.0.0.0/0' }] };
  const network = JSON.stringify({ cniVersion: '0.4.0', name: 'pods', plugins: [{ type: 'ptp', ipam }] });
  await host.sh('mkdir -p /etc/cni/net.d; echo "$1" >/etc/cni/net.d/10-pods.conflist', network);
}

async function addBusyboxHost(hosts: Hosts, name: string): Promise<Host> {
  const host = await hosts.add(name, { diskMegabytes: 16_384 });
  await hosts.startContainerd(host);
  return host;
}

export async function joinWorker(options: WorkerOptions): Promise<Worker> {
  const { hosts, api, joinCommand, name, kubelet: maker, flags, addHost = addBusyboxHost } = options;
  const host = await addHost(hosts, name);
  let kubelet = startKubelet(host, maker, flags);
  // Ignore kubeadm's preflight errors, because they concern the underlying machine: systemd, kernel modules and swap.
  const joining = host.sh(
    `${joinCommand.replace('kubeadm', '"$1"')} --ignore-preflight-errors=all`,
    kubernetesProgram('kubeadm'),
  );
  const joined = await Promise.race([joining, kubelet.exited.then(() => undefined)]);
  if (joined === undefined) throw new Error(`the kubelet has exited:\n${kubelet.output().slice(-4000)}`);

  const podCidr = async () => (await unlessNotFound(api.resource(nodes).get({ name })))?.spec.podCIDR;
  await until('the node has a pod CIDR', async () => (await podCidr()) !== undefined);
  await writeCniConfig(host, (await podCidr()) ?? '');
  return {
    host,
    joined,
    get kubelet() {
      return kubelet;
    },
    async restart(meanwhile) {
      await kubelet.stop();
      await meanwhile();
      kubelet = startKubelet(host, maker, flags);
    },
  };
}
