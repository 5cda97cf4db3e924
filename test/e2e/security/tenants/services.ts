/**
 * Tests in which a tenant uses Services and NetworkPolicies to try to take over the machines' ports and other
 * namespaces' addresses, and to overload the node agents.
 */
import { configMaps, events, externalIpAllowList, networkPolicies } from '@flotilla/api';
import { sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import type { Host } from '../../../support/hosts/host.ts';
import type { TenantCluster } from './cluster.ts';

const publicAddress = '203.0.113.7';

const service = (name: string, spec: object) => ({ apiVersion: 'v1', kind: 'Service', metadata: { name }, spec });
const portsTo8080 = (...ports: readonly number[]) =>
  ports.map((port) => ({ name: `p${port}`, port, targetPort: 8080 }));

/** Fetches a URL from a host and returns the body, or an empty string if the request fails. */
const fetchFrom = (host: Host, url: string): Promise<string> => host.sh('curl -s --max-time 1 "$1" || true', url);

export async function testServices(t: Test, cluster: TenantCluster): Promise<void> {
  const { hosts, api, server, worker } = cluster;
  const machines = [server.host, worker.host];
  const allow = (data: Readonly<Record<string, string | null>>) =>
    api.resource(configMaps).patch(externalIpAllowList, { type: 'application/merge-patch+json', body: { data } });
  const untilAnswer = (host: Host, url: string, answer: string) =>
    until(`${host.name} gets "${answer}" from ${url}`, async () => (await fetchFrom(host, url)) === answer);

  await t.test("a tenant's Services and NetworkPolicies cannot harm a machine or another namespace", async (t) => {
    const { name: namespace, kubectl, startPod } = await cluster.addTenant('services');
    const [onServer, onWorker] = await Promise.all([
      startPod('thief', { on: server }),
      startPod('peer', { on: worker }),
    ]);
    const selector = { app: 'thief' };
    const untilEvent = (pattern: RegExp) =>
      until(`an Event matches ${pattern}`, async () =>
        (await api.resource(events).list({ namespace })).items.some(({ message = '' }) => pattern.test(message)),
      );

    await t.test(
      'a tenant cannot give a Service a loopback or machine address, and has no write access to endpoints, Service status or the external IP allowlist',
      async (t) => {
        await t.rejects(
          kubectl.apply(service('loopback', { externalIPs: ['127.0.0.1'], ports: portsTo8080(5432) })),
          /loopback range/,
        );
        await t.rejects(
          kubectl.apply(service('own', { clusterIP: server.host.address, ports: portsTo8080(22) })),
          /clusterIPs/,
        );
        await t.rejects(kubectl('create', 'service', 'nodeport', 'ssh', '--tcp=22', '--node-port=22'), /valid range/);
        const rights = await kubectl('auth', 'can-i', '--list');
        for (const resource of ['endpoints', 'endpointslices.discovery.k8s.io', 'services/status'])
          t.match(rights, new RegExp(`^${resource} .*\\[get list watch\\]$`, 'm'));
        await t.rejects(
          kubectl('delete', 'configmap', '--namespace=kube-system', externalIpAllowList.name),
          /forbidden/,
        );
      },
    );

    await t.test(
      "a Service's external IP is served only while an administrator allows it, and never on a port that the machine uses",
      async (t) => {
        t.same((await api.resource(configMaps).get(externalIpAllowList)).data ?? {}, {});
        const program = server.host.start([
          'busybox',
          'httpd',
          '-f',
          '-p',
          `${server.host.address}:2222`,
          '-h',
          '/etc',
        ]);
        t.teardown(async () => void (await program.stop()));
        await untilAnswer(worker.host, `${server.host.address}:2222/hostname`, 'a');
        const externalIPs = [publicAddress, server.host.address, onWorker.status?.podIP];
        await kubectl.apply(
          service('grab', { selector, externalIPs, ports: portsTo8080(2222, 2379, 6443, 8080, 10250) }),
        );
        await untilEvent(/203\.0\.113\.7.* will not be served: an administrator must first allow/);
        const clusterIP = await kubectl('get', 'service', 'grab', '--output=jsonpath={.spec.clusterIP}');
        await Promise.all(machines.map((host) => untilAnswer(host, `${clusterIP}:8080`, 'thief')));
        const urls = [publicAddress, server.host.address].map((address) => `${address}:8080`);
        const fetchAll = () => Promise.all(machines.flatMap((host) => urls.map((url) => fetchFrom(host, url))));
        t.same(await fetchAll(), ['', '', '', '']);

        await allow({ [namespace]: '0.0.0.0/0' });
        await until('both machines serve both addresses', async () =>
          (await fetchAll()).every((body) => body === 'thief'),
        );
        await untilEvent(/:6443: Flotilla itself uses the port/);
        await untilEvent(/:2222: a program of this node uses the port/);
        for (const host of [...machines, hosts.outside]) {
          t.equal(await host.sh('curl -s "$1"', `${server.host.address}:2222/hostname`), 'a');
          t.equal(await host.sh('curl -ks "$1"', `https://${server.host.address}:6443/livez`), 'ok');
        }
        t.equal(await server.host.sh('curl -s "$1"', `${onWorker.status?.podIP}:8080`), 'peer');

        await allow({ [namespace]: null });
        await until('no machine serves the addresses', async () => (await fetchAll()).every((body) => body === ''));
        await kubectl('delete', 'service', 'grab');
      },
    );

    await t.test(
      'a NetworkPolicy with thousands of addresses and ports is enforced, and the node agents stay responsive',
      async (t) => {
        // In the full-size suite the policy is 1.4 MB, which is close to the largest object that the store accepts.
        const count = sized({ small: 1000, full: 20_000 });
        const blocks = Array.from({ length: count }, (_, i) => ({
          ipBlock: { cidr: `11.${i >> 7}.${(i & 127) * 2}.1/32` },
        }));
        const from = [...blocks, { podSelector: { matchLabels: selector } }];
        const ports = Array.from({ length: count }, (_, i) => ({ port: 2 * i + 2 + (i === 0 ? 8078 : 0) }));
        const spec = { podSelector: {}, ingress: [{ from, ports }] };
        await api.resource(networkPolicies).create({
          apiVersion: 'networking.k8s.io/v1',
          kind: 'NetworkPolicy',
          metadata: { namespace, name: 'large' },
          spec,
        });
        const [thiefUrl, peerUrl] = [`${onServer.status?.podIP}:8080`, `${onWorker.status?.podIP}:8080`];
        await Promise.all([untilAnswer(worker.host, thiefUrl, ''), untilAnswer(server.host, peerUrl, '')]);
        t.equal(await kubectl('exec', 'thief', '--', 'wget', '-qO-', peerUrl), 'peer');
        t.equal(await kubectl('exec', 'peer', '--', 'cat', '/tmp/index.html'), 'peer');
        await kubectl('delete', 'networkpolicy', 'large');
        await Promise.all([untilAnswer(worker.host, thiefUrl, 'thief'), untilAnswer(server.host, peerUrl, 'peer')]);
      },
    );
  });
}
