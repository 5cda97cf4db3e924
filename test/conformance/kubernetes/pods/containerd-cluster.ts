/** A cluster whose pods run on containerd. `flotilla up` starts no such node, so a `flotilla kubelet` joins, and the other node is cordoned. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { startContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import {
  type Cluster,
  type Teardown,
  flotillaCommand,
  smallCluster,
  startCluster,
} from '../../../e2e/support/cluster.ts';
import { until } from '../../../e2e/support/until.ts';

const nodeName = 'containerd';

/** The node serves as the reference for what a container is, so it has Kubernetes' defaults where ours differ. */
export const kubernetesDefaults = { 'seccomp-default': false };

/** Returns the arguments of `flotilla` for a kubelet that joins a test's cluster. `flags` are without their dashes. */
export function kubeletArguments(cluster: Cluster, flags: object): readonly string[] {
  const all = {
    kubeconfig: cluster.kubeconfig,
    port: 0,
    'client-ca-file': join(cluster.state, 'pki', 'ca.crt'),
    'eviction-hard': 'memory.available<1',
    'image-gc-high-threshold': 100,
    'allow-localhost-registries': true,
    'stop-pods-on-exit': true,
    // The teardown does not wait for pods that ignore SIGTERM.
    'shutdown-grace-period': '1s',
    'log-level': 'error',
    ...flags,
  };
  return ['kubelet', ...Object.entries(all).map(([flag, value]) => `--${flag}=${value}`)];
}

export async function startContainerdCluster(t: Teardown, moreFlags: object = kubernetesDefaults): Promise<Cluster> {
  const containerd = await startContainerd();
  t.teardown(() => containerd.close());
  const cluster = await startCluster(t, smallCluster);
  await cluster.kubectl('cordon', 'node-1');
  const pki = join(cluster.state, 'pki');
  const args = kubeletArguments(cluster, {
    runtime: 'containerd',
    'container-runtime-endpoint': containerd.endpoint,
    'hostname-override': nodeName,
    'root-dir': join(containerd.directory, 'kubelet'),
    // Both nodes have the same address.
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
    if (kubelet.exitCode !== null) throw new Error('the kubelet of containerd has ended');
    return / Ready /.test((await cluster.kubectl('get', 'node', nodeName)).stdout);
  });
  return cluster;
}
