/**
 * End-to-end tests of the `multicluster` add-on, on the parent cluster and three child clusters that `fleet.ts` starts
 * on test hosts.
 */
import { fileURLToPath } from 'node:url';
import { type Deployment, type Pod } from '@flotilla/api';
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import { fullSizeOnly, fullSizeOnlyUnless } from '@flotilla/base/test/support/test-run';
import { listChildren } from '@flotilla/multicluster';
import t from 'tap';
import { controlPlaneMissing } from '../../support/control-plane/control-plane.ts';
import { eventually, describeMembers, stateDirectory } from '../machines/machines.ts';
import { missingTools } from '../../support/tools.ts';
import { type ChildName, type Server, childNames, startFleet, withPods } from './fleet.ts';

const manifest = (name: string): string =>
  fileURLToPath(new URL(`../../../test/e2e/multicluster/${name}.yaml`, import.meta.url));

async function untilReplicas(server: Server, wanted: Partial<Record<ChildName, number>>): Promise<void> {
  for (const name of childNames.filter((one) => one in wanted)) {
    await eventually(`${name} has ${wanted[name]} replicas`, async () => {
      const { spec, status } = (await server.visit(
        name,
        '/apis/apps/v1/namespaces/default/deployments/web',
      )) as Deployment;
      return spec.replicas === wanted[name] && (!withPods.includes(name) || status?.readyReplicas === spec.replicas);
    });
  }
}

t.test(
  'a multicluster parent deploys to three child clusters, and survives partitions and power losses',
  { skip: controlPlaneMissing() || missingTools('kubectl', 'helm') },
  async (t) => {
    const { hosts, servers, children } = await startFleet(t);
    const [first, second = first] = servers;
    const { shop, laptop, real } = children;
    const shares = { shop: 2, laptop: 1, real: 1 };
    const podsOfShop = async () => {
      const { items } = JSON.parse(await shop.sh('kubectl get pods -o json')) as { items: Pod[] };
      return items.map(({ metadata, status }) => [metadata.uid, status?.containerStatuses?.[0]?.state]);
    };
    /**
     * Returns the `metadata.generation` of each child cluster's object. Tainting a child increments it, so unchanged
     * values show that no child was tainted.
     */
    const generations = async ({ api }: Server) => (await listChildren(api)).map(({ metadata }) => metadata.generation);

    await t.test(
      "the parent divides a Deployment's replicas by weight among child clusters that accept no inbound connections",
      async (t) => {
        await first.sh('flotilla clusters apply -f "$1"', manifest('web'));
        for (const server of servers) await untilReplicas(server, shares);
        const list = await first.sh('flotilla clusters list');
        t.match(list, /^shop +Ready +v1\S+flotilla\S+ +1\/1 +\d+m? +\d+\w* +clusternet-shop-\w+ +region=north$/m);
        t.match(list, /^real +Ready +v1\./m);
        for (const { host } of [shop, real])
          t.match(await first.host.run(['curl', '-k', `https://${host.address}:6443`]), { code: 7 });
        const hub = await first.host.run(['curl', '-ksS', 'https://127.0.0.1:6445/apis']);
        t.match(
          hub,
          { stderr: /alert|reset|Empty reply|Broken pipe/ },
          "the hub talks to nobody without the front proxy's certificate",
        );
      },
    );

    for (const name of childNames) {
      const title = `logs, exec and port-forward reach child ${name} through a parent server that does not hold its tunnel, and show its overrides`;
      await t.test(title, fullSizeOnlyUnless(name === 'shop'), async (t) => {
        const greeting = name === 'shop' ? 'moin' : 'hello';
        const kubectl = `kubectl --kubeconfig /run/${name}`;
        t.equal(
          await second.sh(`flotilla clusters kubeconfig ${name} >/run/${name}; ${kubectl} logs deploy/web`),
          greeting,
        );
        for (const hasWebSockets of [true, false]) {
          const exec = `KUBECTL_REMOTE_COMMAND_WEBSOCKETS=${hasWebSockets} ${kubectl} exec -i deploy/web -- cat`;
          t.equal(await second.sh(`head -c 1000000 /dev/zero | ${exec} | wc -c`), '1000000');
        }
        const forward = second.host.start(`${kubectl} port-forward deploy/web :8080`.split(' '));
        const [address = ''] = await forward.printed(/127\.0\.0\.1:\d+(?= )/);
        t.equal(await second.sh('curl -sS "$1"', address), greeting);
        await forward.stop();
      });
    }

    await t.test(
      "helm can install a chart in a child cluster through the parent's proxy, and `flotilla clusters apply` installs a chart in all children",
      async (t) => {
        const repository = `${hosts.directory}/charts`;
        await first.sh(
          `mkdir -p sign/templates
      echo '{apiVersion: v2, name: sign, version: 1.0.0}' >sign/Chart.yaml
      printf 'apiVersion: v1\\nkind: ConfigMap\\nmetadata:\\n  name: {{ .Release.Name }}\\n' >sign/templates/map.yaml
      helm package sign -d "$1"; helm repo index "$1"
      flotilla clusters kubeconfig real >/run/real`,
          repository,
        );
        hosts.outside.start(['busybox', 'httpd', '-f', '-p', '8080', '-h', repository]);
        t.match(await first.sh('helm --kubeconfig /run/real install visiting ./sign'), 'STATUS: deployed');
        const watch = first.host.start('kubectl --kubeconfig /run/real get configmaps --watch'.split(' '));
        await watch.printed(/^visiting /m);
        await first.sh('flotilla clusters apply -f "$1"', manifest('chart'));
        await watch.printed(/^sign /m);
        await watch.stop();
        for (const name of childNames)
          await eventually(`${name} has the chart`, () =>
            first.visit(name, '/api/v1/namespaces/default/configmaps/sign').then(Boolean),
          );
      },
    );

    const pods = await podsOfShop();
    await t.test(
      'a disconnected child cluster keeps its pods, and its replicas are added to other children until it reconnects',
      async (t) => {
        const heal = await hosts.partition(
          [shop.host],
          servers.map(({ host }) => host),
        );
        const cutMs = performance.now();
        await untilReplicas(first, { laptop: 2, real: 2 });
        reportMeasurement(t, 'failover of a child cluster', (performance.now() - cutMs) / 1000);
        await t.rejects(first.visit('shop', '/version'), /the agent of cluster shop is not connected/);
        await heal();
        await untilReplicas(first, shares);
        t.strictSame(await podsOfShop(), pods);
      },
    );

    await t.test(
      'child clusters reconnect to another parent server when one loses power, and none of them is tainted',
      fullSizeOnly,
      async (t) => {
        await eventually('all servers vote', async () =>
          (await describeMembers(first)).every((one) => one.endsWith('voter')),
        );
        const before = await generations(second);
        await first.host.powerOff();
        await untilReplicas(second, shares);
        await first.host.powerOn();
        first.machine.start();
        await untilReplicas(first, shares);
        t.strictSame(await generations(second), before);
      },
    );

    await t.test(
      'a child cluster corrects drift while all parent servers are down, and no replica moves when they return',
      async (t) => {
        const before = await generations(first);
        await Promise.all(servers.map(({ host }) => host.powerOff()));
        await real.sh('kubectl delete deployment web');
        await eventually('the Deployment is back', () => real.sh('kubectl get deployment web').then(Boolean));
        // With two servers only the first is restarted, because the second is a learner and is not needed for a quorum.
        for (const { host, machine } of servers.length > 2 ? servers : [first]) {
          await host.powerOn();
          machine.start();
        }
        await first.machine.ready();
        await untilReplicas(first, shares);
        // All child clusters have reconnected now. A child that was late may have been tainted and lost its replica to
        // the child `shop`, so wait until the taints are gone and the replicas are back.
        await eventually('no child is tainted', async () =>
          (await listChildren(first.api)).every(({ spec }) => !spec.taints?.length),
        );
        await untilReplicas(first, shares);
        // This check runs only in the full-size suite, because on an overloaded machine an agent may reconnect after the
        // grace period.
        await t.test('no child cluster is tainted because of an outage of the whole parent', fullSizeOnly, async (t) =>
          t.strictSame(await generations(first), before),
        );
        t.strictSame(await podsOfShop(), pods);
      },
    );

    await t.test(
      'a child cluster keeps its workloads when it leaves or is removed, unless --remove-work is given',
      async (t) => {
        await first.sh('flotilla clusters remove shop');
        await laptop.sh('flotilla clusters leave');
        await untilReplicas(first, { real: 4 });
        await real.sh('flotilla clusters leave --remove-work');
        const left = 'kubectl get --ignore-not-found -o name deployment/web configmap/sign configmap/visiting';
        t.equal(await real.sh(left), 'configmap/visiting');
        t.equal(await laptop.sh(left), 'deployment.apps/web\nconfigmap/sign');
        t.strictSame(await podsOfShop(), pods);
        t.strictSame(await listChildren(first.api), []);
      },
    );

    t.notMatch(
      await shop.sh(`cat ${stateDirectory}/logs/control-plane.log`),
      /^(Node\.js v|.*the agent failed)/m,
      'nothing has crashed',
    );
  },
);
