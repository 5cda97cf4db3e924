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
const kubernetesDefaults = { 'seccomp-default': false };

export async function startContainerdCluster(t: Teardown, moreFlags: object = kubernetesDefaults): Promise<Cluster> {
  const containerd = await startContainerd();
  t.teardown(() => containerd.close());
  const cluster = await startCluster(t, smallCluster);
  await cluster.kubectl('cordon', 'node-1');
  const pki = join(cluster.state, 'pki');
  const flags = Object.entries({
    runtime: 'containerd',
    'container-runtime-endpoint': containerd.endpoint,
    kubeconfig: cluster.kubeconfig,
    'hostname-override': nodeName,
    'root-dir': join(containerd.directory, 'kubelet'),
    port: 0,
    // Both nodes have the same address.
    'tls-cert-file': join(pki, 'kubelet-node-1-serving.crt'),
    'tls-private-key-file': join(pki, 'kubelet-node-1-serving.key'),
    'client-ca-file': join(pki, 'ca.crt'),
    'eviction-hard': 'memory.available<1',
    'image-gc-high-threshold': 100,
    'allow-localhost-registries': true,
    'stop-pods-on-exit': true,
    // The teardown does not wait for pods that ignore SIGTERM.
    'shutdown-grace-period': '1s',
    'log-level': 'error',
    ...moreFlags,
  }).map(([flag, value]) => `--${flag}=${value}`);
  const kubelet = spawn('setpriv', ['--pdeathsig', 'KILL', process.execPath, flotillaCommand, 'kubelet', ...flags], {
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
