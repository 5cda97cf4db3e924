/**
 * Checks that components honor kubeadm's authentication flags: the identity that each controller uses, and which front
 * proxy's headers are trusted.
 */
import type { Test } from 'tap';
import { type MixedCluster, auditEvents } from './cluster.ts';
import { createChecks } from './workload.ts';

const pki = '/etc/kubernetes/pki';

export async function checkIdentities(t: Test, cluster: MixedCluster): Promise<void> {
  const creators = auditEvents(cluster)
    .filter(({ verb, requestURI }) => verb === 'create' && /\/shop\/(pods|replicasets)(\?|$)/.test(requestURI))
    .map(({ user }) => user.username);
  const accounts = ['daemon-set', 'deployment', 'job', 'replicaset', 'statefulset'];
  t.same(
    [...new Set(creators)].sort((a = '', b = '') => a.localeCompare(b)),
    accounts.map((name) => `system:serviceaccount:kube-system:${name}-controller`),
    'each controller acts as its own ServiceAccount',
  );

  // Test both the controller manager (10257), which gets the front proxy's CA from a flag, and the scheduler (10259),
  // which reads it from the API server.
  for (const port of [10_257, 10_259]) {
    const statusAs = (certificate: string, ...headers: readonly string[]): Promise<string> =>
      cluster.sh(
        `curl --silent --insecure --output /dev/null --write-out '%{http_code}' --cert ${certificate}.crt --key ${certificate}.key \
          "$@" https://127.0.0.1:${port}/metrics`,
        ...headers.flatMap((header) => ['-H', header]),
      );
    const [proxy, other] = [`${pki}/front-proxy-client`, `${pki}/apiserver-etcd-client`];
    const [user, group] = ['X-Remote-User: jane', 'X-Remote-Group: system:monitoring'];
    await createChecks(t, cluster).gives(
      `port ${port} believes a front proxy`,
      () => statusAs(proxy, user, group),
      '200',
    );
    const refusals = [await statusAs(proxy, user), await statusAs(proxy), await statusAs(other, user, group)];
    t.same(
      refusals,
      ['403', '401', '401'],
      'but its user needs the right, it is no user itself, and nobody else is believed',
    );
  }
}
