/**
 * Tests how the flags of the controller manager and of the simulated nodes affect the objects of an in-memory cluster,
 * and what happens when an add-on is closed.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { addonSettings, configMaps, leases, nodes, services } from '@flotilla/api';
import { createReadyNode, mergePatch } from '@flotilla/api-client/test/support/objects';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, describeFailure, override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { startEphemeralCluster } from '../../dist/assembly/ephemeral-cluster.js';
import { capacity } from '../../dist/components/addons/capacity.js';
import { daemon as controllers } from '../../dist/programs/controllers.js';
import { daemon as simulatedNodes } from '@flotilla/simulated-nodes/main';
import { type AnyComponent, startComponent } from '../../dist/manager/component.js';
import { componentContext } from '../support/bench.ts';

void t.test(
  'in an in-memory cluster, the controller manager and simulated nodes honor their flags, and a disabled add-on cleans up',
  async (t) => {
    const temporary = createDirectory(t);
    override(t, process.env, 'TMPDIR', temporary);
    const cluster = await startEphemeralCluster({ store: { type: 'memory' }, controllers: ['namespace'], nodes: 0 });
    t.teardown(cluster.close);
    t.strictSame(readdirSync(temporary), [], 'a started cluster has no keys left on disk');
    const { api } = cluster.admin;
    const directory = createDirectory(t, { kubeconfig: cluster.kubeconfig });
    const kubeconfig = join(directory, 'kubeconfig');
    const start = (component: AnyComponent, line: string) =>
      startComponent(component, { argv: [`--kubeconfig=${kubeconfig}`, ...line.split(' ')] }, componentContext());
    const readNode = (name: string) => api.resource(nodes).get({ name });

    await t.test(
      'the controller manager rejects a --cluster-cidr that does not fit the node mask size or overlaps the Service CIDR',
      async (t) => {
        for (const [flags, problem] of [
          [
            '10.8.0.0/16 --node-cidr-mask-size-ipv4=15',
            '--node-cidr-mask-size-ipv4 must be from 16 to 32 for 10.8.0.0/16, not 15',
          ],
          [
            'fd00::/56 --node-cidr-mask-size-ipv6=55',
            '--node-cidr-mask-size-ipv6 must be from 56 to 72 for fd00::/56, not 55',
          ],
          ['10.8.0.0/16 --service-cluster-ip-range=10.8.1.0/24', '10.8.0.0/16 overlaps the Service CIDR 10.8.1.0/24'],
        ])
          t.equal(
            await describeFailure(start(controllers, `--allocate-node-cidrs --cluster-cidr=${flags}`)),
            `INVALID_OPTIONS: --cluster-cidr: ${problem}`,
          );
      },
    );

    await t.test(
      'a controller manager with --leader-elect=false allocates pod CIDRs to nodes and addresses to LoadBalancer Services',
      async (t) => {
        await createReadyNode(api, 'n');
        const running = await start(
          controllers,
          '--leader-elect=false --allocate-node-cidrs --cluster-cidr=10.8.0.0/16,fd00::/56 --node-cidr-mask-size-ipv4=26 --node-cidr-mask-size-ipv6=60 --load-balancer-range=127.42.0.0/16',
        );
        t.teardown(() => running.close?.());
        t.strictSame(await until(async () => (await readNode('n')).spec?.podCIDRs), ['10.8.0.0/26', 'fd00::/60']);
        const metadata = { namespace: 'default', name: 'lb' };
        await api.resource(services).create({
          apiVersion: 'v1',
          kind: 'Service',
          metadata,
          spec: { type: 'LoadBalancer', ports: [{ port: 80 }] },
        });
        t.match(
          await until(async () => (await api.resource(services).get(metadata)).status?.loadBalancer?.ingress?.[0]?.ip),
          /^127\.42\./,
        );
      },
    );

    await t.test(
      'simulated nodes get their name prefix, zone, capacity and Lease duration from the flags',
      async (t) => {
        const running = await start(
          simulatedNodes,
          '--simulate=1 --name-prefix=sim --zones=east --cpu=3 --memory=5Gi --max-pods=7 --node-lease-duration-seconds=44',
        );
        t.teardown(() => running.close?.());
        await running.ready;
        const node = (await api.resource(nodes).list({})).items.find(({ metadata }) => metadata.name.startsWith('sim'));
        t.hasStrict(node, {
          metadata: { labels: { 'topology.kubernetes.io/zone': 'east' } },
          status: { capacity: { cpu: '3', memory: '5Gi', pods: '7' } },
        });
        const lease = await until(
          async () => (await api.resource(leases).list({ namespace: 'kube-node-lease' })).items[0],
        );
        t.equal(lease.spec?.leaseDurationSeconds, 44);
      },
    );

    await t.test(
      'the capacity add-on withdraws batch resources from nodes when it is disabled, but not when the cluster stops',
      async (t) => {
        await api.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: addonSettings });
        // The controller is closed before it wins its leader election, so only `close` can modify the nodes.
        const options = { kubeconfig, userName: 'capacity', replicas: {}, leaseTtlSeconds: 15 };
        for (const [setting, offered] of [
          ['enabled', undefined],
          ['disabled', '0'],
        ] as const) {
          await createReadyNode(api, setting);

          await api.resource(configMaps).patch(addonSettings, mergePatch({ data: { capacity: setting } }));
          const running = await capacity.start({ ...options, identity: 'one' }, componentContext(api));
          await running.close?.();
          const allocatable = Object.entries((await readNode(setting)).status?.allocatable ?? {});
          t.equal(allocatable.find(([name]) => name.endsWith('batch-cpu'))?.[1], offered, setting);
        }
      },
    );
  },
);
