/**
 * Tests Docker Swarm commands and `flotilla compose` on three machines. The single-machine Swarm tests are in
 * `test/e2e/workloads/swarm.ts`.
 */
import type { Test } from 'tap';
import { openHosts } from '../../support/hosts/hosts.ts';
import { dockerAt } from '../../support/docker.ts';
import { webImage, writeWebImage } from '../workloads/web-image.ts';
import { testCompose } from './compose.ts';
import { eventually, printedJoinString, startMachine } from './machines.ts';
import { webPort } from './web-workload.ts';

export async function testSwarm(t: Test): Promise<void> {
  const hosts = await openHosts(t);
  const all = await Promise.all([hosts.add('a'), hosts.add('b'), hosts.add('c')]);
  const [a, b, c] = all;
  const first = startMachine(a, 'init');
  const joinString = await printedJoinString(first);
  await Promise.all(
    [first, startMachine(b, 'join', joinString), startMachine(c, 'join', joinString)].map((machine) => machine.ready()),
  );
  const archive = await writeWebImage(hosts.directory);
  for (const host of all) await host.sh('flotilla image load "$1"', archive);
  const docker = dockerAt(await a.sh('flotilla docker-env'), async (argv) => {
    const { code, stdout, stderr } = await a.run(argv);
    return { code: code ?? -1, stdout, stderr };
  });
  const pageAt = ({ address }: { readonly address: string }) =>
    a.sh('busybox timeout 5 busybox wget -qO- "$1"', `http://${address}:${webPort}`);
  const untilOn = (service: string, nodes: RegExp) =>
    eventually(`the tasks of ${service} run on ${String(nodes)}`, async () => {
      const lines = await docker(
        `service ps ${service} -f desired-state=running --format`,
        '{{.Node}} {{.CurrentState}}',
      );
      return nodes.test(
        lines
          .split('\n')
          .map((line) => /^(\w) Running/.exec(line)?.[1] ?? '?')
          .sort()
          .join(''),
      );
    });

  await t.test('flotilla compose runs a project with builds, ports and volumes across three machines', (t) =>
    testCompose(t, all),
  );

  await t.test('the published port of a Swarm service answers on every node', async (t) => {
    await docker('network create -d overlay shop');
    await docker(
      `service create --name web --network shop --mount source=data,target=/data -e PAGE=1 -p ${webPort}:80 --update-order start-first --update-failure-action rollback ${webImage}`,
    );
    await docker(
      `service create -d --name agent --mode global --mount source=data,target=/data --constraint node.role==worker ${webImage}`,
    );
    await untilOn('agent', /^bc$/);
    for (const host of all) t.equal(await pageAt(host), '1');
    t.equal(
      await docker('node ls --format {{.Hostname}}:{{.Status}}:{{.ManagerStatus}}'),
      'a:Ready:Reachable\nb:Ready:\nc:Ready:',
    );
    await docker('service scale web=3');
  });

  await t.test(
    'a Swarm service loses no request during a rolling update, or during a failing update that is rolled back',
    async (t) => {
      // The client resolves the service's name only once, as nginx does, and then keeps using that address.
      const client = `trap exit TERM; touch /tmp/healthy; until at=$(wget -O /dev/null web 2>&1 | busybox grep -o '[0-9.]*:80'); do sleep 1; done
      while :; do wget -qO- $at || echo lost; sleep 0.2; done`;
      await docker(
        `service create --name client --network shop --constraint node.hostname==a ${webImage} sh -c`,
        client,
      );
      const answers = async () => new Set((await docker('service logs --raw client')).split('\n'));
      await eventually('the client is served', async () => (await answers()).has('1'));
      const loop =
        'while :; do for place; do busybox wget -qO- "$place" || echo "lost at $place"; done; sleep 0.1; done';
      const load = hosts.outside.start(['sh', '-c', loop, 'sh', ...all.map(({ address }) => `${address}:${webPort}`)]);
      await load.printed(/^1$/m);
      await docker('service update --env-add PAGE=2 web');
      t.equal(await pageAt(c), '2');
      await docker.attempt('service update --env-add PAGE=3 --env-add SICK=yes --health-retries 1 web');
      await eventually(
        'it is rolled back',
        async () => (await docker('service inspect web -f {{.UpdateStatus.State}}')) === 'rollback_completed',
      );
      const pages = load.output().trim().split('\n');
      await load.stop();
      t.same([...new Set(pages)], ['1', '2'], `all of ${pages.length} requests to the published port are answered`);
      t.equal(await pageAt(b), '2');
      t.same([...(await answers())], ['1', '2'], 'and all to the virtual IP');
      await docker('service rm client');
    },
  );

  await t.test('the tasks of a Swarm service move away from a drained node and from a dead node', async (t) => {
    await docker('node update --availability drain b');
    await untilOn('web', /^[ac]{3}$/);
    await untilOn('agent', /^c$/);
    await docker('node update --availability active b');
    await untilOn('agent', /^bc$/);
    t.match(await docker('service ps web -f desired-state=running --format {{.Node}}'), 'c');
    await c.powerOff();
    await untilOn('web', /^[ab]{3}$/);
    t.equal(await docker('node inspect c -f {{.Status.State}}'), 'down');
    for (const host of [a, b]) t.equal(await pageAt(host), '2');
  });
}
