/**
 * Starts the upstream cluster that Flotilla's port forwarding and image pulls are compared with. It consists of
 * kube-apiserver, kubelet and containerd, and runs the same nginx pod as the Flotilla clusters.
 */
import { join } from 'node:path';
import { kubectlOn } from '#e2e/machines/web-workload.js';
import type { Teardown } from '#support/cluster.js';
import { busyboxImage } from '#support/hosts/containers.js';
import { allReal, withoutAddOns } from '#differential/swap/cells.js';
import { startMixedCluster, workerName } from '#differential/swap/cluster.js';
import { type Site, nginxPod, writeFiles } from './site.ts';

/** The fields of a `Site` (a benchmarked Flotilla cluster) that also apply to an upstream Kubernetes cluster. */
export type Cluster = Pick<Site, 'host' | 'node' | 'kubeconfig' | 'kubectl' | 'directory'>;

/** containerd needs an image, so the pod gets BusyBox, and the machine's nginx is mounted into it. */
const mounts = {
  '/usr': '/usr',
  '/lib': '/usr/lib',
  ...(process.arch === 'x64' && { '/lib64': '/usr/lib64' }),
  '/etc/passwd': '/etc/passwd',
  '/etc/group': '/etc/group',
};

export async function openKubernetes({ teardown }: Teardown): Promise<Cluster> {
  const owner = { name: 'kubernetes', passing: () => true, teardown };
  const { plane, worker } = await startMixedCluster(owner, { ...allReal, ...withoutAddOns });
  const kubeconfig = '/etc/kubernetes/super-admin.conf';
  const kubectl = kubectlOn(plane.host, 'default', `--kubeconfig=${kubeconfig}`);
  const directory = join(plane.hosts.directory, 'data-path');
  await writeFiles(directory);
  await kubectl('wait', '--for=create', 'serviceaccount/default', '--timeout=180s');
  await kubectl.apply(nginxPod({ directory, nodeName: workerName, image: busyboxImage, mounts }));
  return { host: plane.host, node: { host: worker.host, name: workerName }, kubeconfig, kubectl, directory };
}
