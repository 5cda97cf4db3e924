/** Tests what a node agent finds on a node of a local cluster. */
import { existsSync } from 'node:fs';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';

const closeWait = '/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait';

export async function testNodeView(t: Test, cluster: Cluster): Promise<void> {
  const script = `uname -n
    curl -sk "https://$NODE_IP:10250/healthz"; echo
    curl -s 127.0.0.1:10249/proxyMode; echo
    cat ${closeWait}; echo end`;
  const env = [{ name: 'NODE_IP', valueFrom: { fieldRef: { fieldPath: 'status.hostIP' } } }];
  const containers = [{ name: 'agent', image: 'none', command: ['sh', '-c', script], env }];
  const overrides = JSON.stringify({ spec: { hostNetwork: true, nodeName: 'node-2', containers } });
  await cluster.kubectl('run', 'agent', '--image=none', '--restart=Never', `--overrides=${overrides}`);
  const [hostname, kubelet, mode, seconds] = await until(async () => {
    const { stdout } = await cluster.kubectl('logs', 'agent');
    return stdout.endsWith('end\n') && stdout.split('\n');
  });
  t.equal(hostname, 'node-2');
  t.equal(kubelet, 'Unauthorized', 'the kubelet answers at its usual port');
  t.match(mode, /^(nftables|userspace)$/);
  t.equal(seconds, existsSync(closeWait) ? '3600' : 'end', 'half-closed connections are tracked for an hour');
}
