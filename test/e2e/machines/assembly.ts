/** The cluster that `init` and `join` create. */
import { nodes } from '@flotilla/api';
import type { Test } from 'tap';
import { type MachineCluster, isReady, membersOf, stateDirectory } from './machines.ts';

export async function testAssembly(t: Test, { servers, worker, api }: MachineCluster): Promise<void> {
  const [a] = servers;

  await t.test('all nodes are Ready, and the servers are voters, when their commands say so', async (t) => {
    const { items } = await api.resource(nodes).list();
    t.same(
      items.filter(isReady).map(({ metadata }) => metadata.name),
      ['a', 'b', 'c', 'w'],
    );
    const labeled = items.filter(({ metadata }) => metadata.labels?.['node-role.kubernetes.io/control-plane'] === '');
    t.same(
      labeled.map(({ metadata }) => metadata.name),
      ['a', 'b', 'c'],
    );
    t.same(await membersOf(a), ['a voter', 'b voter', 'c voter']);
    t.match(a.daemon.output(), /using the address 192\.0\.2\.11 of eth0, which has the default route/);
    t.match(servers.map(({ daemon }) => daemon.output()).join(), 'tolerates the failure of 1 server');
  });

  await t.test("every server has an administrator's kubeconfig, and the worker has none", async (t) => {
    for (const { host } of servers) t.match(await host.sh('flotilla get nodes'), /\nw +Ready/);
    t.match(await worker.host.flotilla('get', 'nodes'), { code: 1, stderr: /a worker has no administrator's/ });
  });

  await t.test('no file of settings or credentials holds the path of the state directory', async (t) => {
    const search = 'cd "$1"; grep -rlF "$1" machine.json api-servers.json kubeconfig* pki || true';
    for (const { host } of [a, worker]) t.equal(await host.sh(search, stateDirectory), '');
  });
}
