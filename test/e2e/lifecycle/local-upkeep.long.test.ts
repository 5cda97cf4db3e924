/** What a local cluster shares with one of machines: certificates that renew while it runs, and `node remove`. */
import { writeFileSync } from 'node:fs';
import { sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { eventually } from '../machines/machines.ts';
import { missingTools } from '../support/tools.ts';

const config = `
name: upkeep
processes: one
ports: auto
runtime: ${sized({ small: 'process', full: 'sandbox' })}
brain: { members: [{ name: brain-1 }] }
apiServers: [{ name: apiserver-1 }]
schedulers: 1
controllers: 1
kubelets: [{ name: node-1 }, { name: node-2 }]
network: { podRange: 127.20.0.0/16, serviceRange: 127.21.0.0/16 }
`;

void t.test('a local cluster', { skip: hostsMissing() || missingTools('cc', 'kubectl', 'etcdctl') }, async (t) => {
  const host = await (await openHosts(t)).add('laptop', { movableClock: true });
  writeFileSync(host.path('/var/lib/root/upkeep.yaml'), config);
  const sh = (script: string): Promise<string> => host.sh(`cd; export KUBECONFIG=.flotilla/upkeep/kubeconfig; ${script}`);
  const run = (name: string): string =>
    `kubectl run ${name} --image=none --command -- sh -c 'echo $$; exec sleep 100000'; kubectl wait pod/${name} --for=condition=Ready --timeout=100s`;
  await sh('flotilla up --config upkeep.yaml --detach');

  await t.test('loses a node for good by `node remove`', async (t) => {
    t.match(await sh('flotilla node remove node-2'), /node node-2 is removed/);
    t.notMatch(await sh('flotilla status'), 'node-2');
    await sh('flotilla down; flotilla up --config upkeep.yaml --detach');
    t.equal(await sh('kubectl get nodes -o name'), 'node/node-1');
  });

  await t.test('works a year later, and has restarted no pod', async (t) => {
    await sh(run('old'));
    const log = await sh('kubectl logs old');
    host.shiftClock(366 * 86_400);
    await eventually('logs are served again', async () => (await sh('kubectl logs old')) === log);
    t.equal(await sh('kubectl get pod old -o jsonpath={..restartCount}'), '0');
    await t.resolves(sh(`${run('new')}; . .flotilla/upkeep/etcdctl.env; etcdctl endpoint health; flotilla status`));
  });
});
