/**
 * Tests in which a tenant's pods attack their network links (veth pairs) to the machines and the VXLAN tunnel, and in
 * which another firewall flushes Flotilla's rules. `machine-network.long.test.ts` has more cases.
 */
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import type { Machine } from '../../machines/machines.ts';
import { attackMachine, attackTunnel, flushAndBreakNft } from '../pod-links/attacks.ts';
import type { PodPlace } from '../pod-links/endpoints.ts';
import type { Tenant, TenantCluster } from './cluster.ts';

export async function testLinks(t: Test, cluster: TenantCluster): Promise<void> {
  await t.test(
    "pods cannot change their machine's routes or inject packets into the VXLAN tunnel, and flushed firewall rules are restored",
    async (t) => {
      const { server, worker } = cluster;
      const [attacker, victim] = await Promise.all([
        cluster.addTenant('link-attacker'),
        cluster.addTenant('link-victim'),
      ]);
      const startBoth = async (machine: Machine) => {
        const [pod, neighbor] = await Promise.all([startPod(attacker, machine), startPod(victim, machine)]);
        return { host: machine.host, pod, neighbor };
      };
      const sides = await Promise.all([startBoth(server), startBoth(worker)]);
      const directions = [sides, [sides[1], sides[0]]] as const;

      for (const { host, pod, neighbor } of sides) {
        t.same(await attackMachine(pod, neighbor), [], `${host.name} takes nothing from a pod's link`);
      }

      for (const [from, to] of directions) {
        const address = to.host.address.replace(/\d+$/, '200');
        await to.host.sh('ip address add "$1/24" dev eth0', address);
        const entrances = [
          { name: 'registered address', address: to.host.address },
          { name: 'second address', address },
        ];
        const forged = from.neighbor.address;
        t.same(
          await attackTunnel(from.pod, to.neighbor, { entrances, forged }),
          [],
          `into the tunnel of ${to.host.name}`,
        );
        await to.host.sh('ip address delete "$1/24" dev eth0', address);
      }

      const fetchFrom = async ({ host, namespace }: PodPlace, address: string): Promise<boolean> =>
        (await host.run(['nsenter', `--net=${namespace}`, 'curl', '--max-time', '1', `${address}:8080`])).code === 0;
      await attacker.kubectl('expose', 'pod', `on-${server.host.name}`, '--name=web', '--port=8080');
      const service = await attacker.kubectl('get', 'service', 'web', '--output=jsonpath={.spec.clusterIP}');
      const spec = { podSelector: {}, policyTypes: ['Ingress'] };
      await victim.kubectl.apply({
        apiVersion: 'networking.k8s.io/v1',
        kind: 'NetworkPolicy',
        metadata: { name: 'deny' },
        spec,
      });
      const isInForce = async (): Promise<boolean> => {
        const checks = directions.map(
          async ([from, to]) =>
            (await fetchFrom(from.pod, service)) && !(await fetchFrom(from.pod, to.neighbor.address)),
        );
        return (await Promise.all(checks)).every(Boolean);
      };
      await until('the Service and the policy are in force', isInForce);
      await Promise.all(sides.map(({ host }) => host.sh('nft flush ruleset')));
      await t.resolves(until('they are in force again', isInForce), 'Services and policies come back after a flush');

      const status = async (): Promise<string> => (await server.host.flotilla('status')).stdout;
      const heal = await flushAndBreakNft(worker.host);
      const problems = [/network of w, .* table (inet|arp) flotilla-/, /network of w, .* table ip6? flotilla-/];
      const isReported = (text: string): boolean => problems.every((problem) => problem.test(text));
      await t.resolves(
        until('status reports it', async () => isReported(await status())),
        'status names a failing repair',
      );
      await heal();
      await t.resolves(until('status is content', async () => !(await status()).includes('network of')));
      await until('the Service and the policy are back', isInForce);
      await Promise.all(
        [attacker, victim].map(({ kubectl }) => kubectl('delete', 'pods,services,networkpolicies', '--all')),
      );
    },
  );
}

async function startPod(tenant: Tenant, machine: Machine): Promise<PodPlace> {
  const { host } = machine;
  const home = `/tmp/${tenant.name}`;
  const container = {
    command: ['sh', '-c', `mkdir ${home}; echo >${home}/index.html; exec httpd -f -p 8080 -h ${home}`],
  };
  const { status } = await tenant.startPod(`on-${host.name}`, { on: machine, container });
  let pid = '';
  await until('httpd runs', async () => {
    pid = (await host.run(['pgrep', '--oldest', '--full', `^httpd .* ${home}$`])).stdout.trim();
    return pid !== '';
  });
  return { host, namespace: `/proc/${pid}/ns/net`, address: status?.podIP ?? '' };
}
