/**
 * Starts a test cluster whose pods run on containerd. `flotilla up` cannot start such a node, so a separate
 * `flotilla kubelet` joins the cluster, and the original node is cordoned.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { startContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import {
  type Cluster,
  type Teardown,
  flotillaCommand,
  longTimeouts,
  smallCluster,
  startCluster,
} from '../../../support/cluster.ts';

const nodeName = 'containerd';

/**
 * Kubelet flags that restore Kubernetes' defaults where Flotilla's differ. The containerd node needs them because it is
 * the reference for container behavior.
 */
export const kubernetesDefaults = { 'seccomp-default': false };

/**
 * Returns the `flotilla` arguments for a kubelet that joins a test's cluster. The keys of `flags` are flag names
 * without the leading dashes.
 */
export function kubeletArguments(cluster: Cluster, flags: object): readonly string[] {
  const all = {
    kubeconfig: cluster.kubeconfig,
    port: 0,
    'client-ca-file': join(cluster.state, 'pki', 'ca.crt'),
    'eviction-hard': 'memory.available<1',
    'image-gc-high-threshold': 100,
    'allow-localhost-registries': true,
    'stop-pods-on-exit': true,
    // Use a short grace period, so that the teardown does not wait for pods that ignore SIGTERM.
    'shutdown-grace-period': '1s',
    'log-level': 'error',
    ...flags,
  };
  return ['kubelet', ...Object.entries(all).map(([flag, value]) => `--${flag}=${value}`)];
}

export async function startContainerdCluster(t: Teardown, moreFlags: object = kubernetesDefaults): Promise<Cluster> {
  const containerd = await startContainerd();
  t.teardown(() => containerd.close());
  const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts });
  await cluster.kubectl('cordon', 'node-1');
  const pki = join(cluster.state, 'pki');
  const args = kubeletArguments(cluster, {
    runtime: 'containerd',
    'container-runtime-endpoint': containerd.endpoint,
    'hostname-override': nodeName,
    'root-dir': join(containerd.directory, 'kubelet'),
    // This kubelet can reuse node-1's serving certificate, because both nodes have the same address.
    'tls-cert-file': join(pki, 'kubelet-node-1-serving.crt'),
    'tls-private-key-file': join(pki, 'kubelet-node-1-serving.key'),
    ...moreFlags,
  });
  const kubelet = spawn('setpriv', ['--pdeathsig', 'KILL', process.execPath, flotillaCommand, ...args], {
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  const exited = once(kubelet, 'exit');
  t.teardown(async () => {
    kubelet.kill('SIGTERM');
    await exited;
  });
  await until('the node of containerd is ready', async () => {
    if (kubelet.exitCode !== null) throw new Error('the kubelet of the containerd node has exited');
    return / Ready /.test((await cluster.kubectl('get', 'node', nodeName)).stdout);
  });
  return cluster;
}
