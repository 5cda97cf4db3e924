/** Shows that the tenants of these tests have no more and no fewer rights than the promise assumes. */
import type { Test } from 'tap';
import type { TenantCluster } from './cluster.ts';

export async function testRights(t: Test, cluster: TenantCluster): Promise<void> {
  await t.test('a tenant runs pods on both runtimes, and cannot leave its namespace or baseline', async (t) => {
    const { server, worker } = cluster;
    const { kubectl, startPod } = await cluster.addTenant('rights');
    const [, other] = await Promise.all([startPod('one', { on: server }), startPod('other', { on: worker })]);
    t.equal(await kubectl('exec', 'one', '--', 'wget', '-qO-', `http://${other.status?.podIP}:8080`), 'other');
    await t.rejects(startPod('host', { on: server, spec: { hostNetwork: true } }), /violates PodSecurity/);
    await t.rejects(kubectl('label', 'namespace', 'rights', 'pod-security.kubernetes.io/enforce-'), /forbidden/);
    await t.rejects(kubectl('get', 'pods', '--namespace=default'), /forbidden/);
  });
}
