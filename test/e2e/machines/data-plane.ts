/**
 * Tests of pod networking, DNS, Services, NetworkPolicies, Ingresses and volumes across several hosts. They add a
 * worker, `x`, which runs containerd and is on another network segment, behind a router.
 */
import { events, persistentVolumes, services } from '@flotilla/api';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import type { Test } from 'tap';
import type { Host } from '../../support/hosts/host.ts';
import { internetAddress } from '../../support/hosts/network.ts';
import { testIngress } from './ingress.ts';
import {
  type Machine,
  type MachineCluster,
  createToken,
  eventually,
  startMachine,
  stateDirectory,
} from './machines.ts';
import { testSharedImages } from './shared-images.ts';
import {
  type Kubectl,
  kubectlOn,
  loadBalancer,
  namespace,
  podsOn,
  webObjects,
  webPort,
  webTemplate,
} from './web-workload.ts';

/**
 * Tolerates every NoExecute taint, so that the test's pods are not evicted when an overloaded node briefly becomes
 * NotReady.
 */
const tolerations = [{ operator: 'Exists', effect: 'NoExecute' }];

interface Bench extends MachineCluster {
  readonly x: Machine;
  readonly kubectl: Kubectl;
  /** The pods of the `web` Deployment, on the nodes `a`, `w` and `x`, in that order. */
  readonly webPods: readonly { readonly name: string; readonly ip: string; readonly node: string }[];
  /** Fetches a URL with curl from outside the cluster, retrying until the request succeeds, and returns the body. */
  fetch(url: string, ...curlFlags: readonly string[]): Promise<string>;
  inPod(pod: string, script: string): Promise<string>;
}

export async function testDataPlane(t: Test, cluster: MachineCluster): Promise<void> {
  const bench = await openBench(t, cluster);
  await testPods(t, bench);
  await t.test('every server can reach the kubelet of every machine for logs, exec and metrics', fullSizeOnly, (t) =>
    testEveryServer(t, bench),
  );
  await testLoadBalancers(t, bench);
  await testIngress(t, { ...bench, addresses: allHosts(bench).map(({ address }) => address) });
  await testPolicies(t, bench);
  await testVolumes(t, bench);
  await testSilentNode(t, bench);
  await testStoppedAgent(t, bench);
  await testSharedImages(t, cluster, bench.x);
  await bench.kubectl('delete', '--ignore-not-found', 'namespace', namespace);
  await t.test(
    'flotilla leave removes all firewall rules, routes, interfaces and CNI files of the pod network from the machine',
    async (t) => {
      t.match(await bench.x.host.flotilla('leave', '--yes'), { code: 0 });
      const traces =
        'set +e; nft list ruleset | grep flotilla; iptables -S | grep flotilla; ip netns; ls /etc/cni/net.d; ip route | grep 10.244; ip -brief link | grep -vE "^(lo|eth0)"; true';
      t.equal(await bench.x.host.sh(traces), '');
    },
  );
}

async function openBench(t: Test, cluster: MachineCluster): Promise<Bench> {
  const { hosts, servers, api } = cluster;
  const [a] = servers;
  const host = await hosts.add('x', { segment: 1 });
  await hosts.startContainerd(host);
  // Docker sets this policy on the machines where it is installed, and the pod network must work despite it.
  await host.sh('iptables -P FORWARD DROP');
  const join = async (): Promise<Machine> =>
    startMachine(host, 'join', await createToken(a, 'worker'), '--runtime=containerd');
  await t.test(
    'flotilla join fails and names UDP port 10244 when a firewall blocks the pod network',
    fullSizeOnly,
    async (t) => {
      const unblock = await hosts.blockPort(host, 'udp', 10244);
      const { daemon } = await join();
      t.equal(await daemon.exited, 1);
      t.match(daemon.output(), /pods on x do not reach pods on \w \(192\.0\.2\.\d+\).*open UDP port 10244/);
      await unblock();
    },
  );
  const x = await join();
  await a.host.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  await x.ready();
  t.match(x.daemon.output(), /pods reach the pods of [abcw]/, 'join ends with a packet between pods');
  const kubectl = kubectlOn(a.host);
  await kubectl.apply(...webObjects(['a', 'w', 'x'], { tolerations }));
  const running = await podsOn(api, 'web', ['a', 'w', 'x']);
  return {
    ...cluster,
    x,
    kubectl,
    webPods: running.map(({ metadata, spec, status }) => ({
      name: metadata.name,
      ip: status?.podIP ?? '',
      node: spec.nodeName ?? '',
    })),
    fetch: (...args) =>
      hosts.outside.sh('curl -fsS --max-time 2 --retry 40 --retry-delay 1 --retry-all-errors "$@"', ...args),
    inPod: (pod, script) =>
      kubectl(
        'exec',
        pod,
        '--',
        'sh',
        '-c',
        `get() { until timeout 2 wget -qO- "$1"; do sleep 0.2; done; }; ${script}`,
      ),
  };
}

function allHosts({ servers, worker, x }: Bench): readonly Host[] {
  return [...servers, worker, x].map(({ host }) => host);
}

async function testPods(t: Test, bench: Bench): Promise<void> {
  const { hosts, webPods, kubectl, inPod } = bench;
  await t.test(
    "pods reach each other and Services by name across machines, and reach outside hosts with their machine's source address",
    async (t) => {
      const outside = await hosts.sockets.listen({ host: internetAddress, port: 80 });
      t.teardown(() => void outside.close());
      outside.on('connection', (socket) => {
        socket.on('error', () => socket.destroy());
        socket.once('data', () => socket.end(`HTTP/1.0 200 OK\r\n\r\n${socket.remoteAddress}\n`));
      });
      const urls = [...webPods.map(({ ip }) => `${ip}:8080/cgi-bin/client`), internetAddress];
      for (const { name, ip, node } of webPods) {
        const seen = await inPod(
          name,
          `for url in ${urls.join(' ')}; do get $url; done; get web:${webPort} >/dev/null`,
        );
        const machine = allHosts(bench).find((host) => host.name === node)?.address;
        t.same(seen.split('\n'), [ip, ip, ip, machine], `from ${node}`);
      }
    },
  );

  await t.test("a machine's cluster DNS server does not answer clients outside the cluster", async (t) => {
    const question = `dig +short +time=1 +tries="$1" -p 10053 @${bench.worker.host.address} kubernetes.default.svc.cluster.local`;
    t.equal(await bench.x.host.sh(question, '60').then((text) => text.split('\n').at(-1)), '10.96.0.1');
    await t.rejects(hosts.outside.sh(question, '1'), /timed out/);
  });

  await t.test(
    'the API server gets logs and metrics from every machine, serves the dashboard, and reaches webhooks',
    async (t) => {
      for (const { name, node } of webPods) t.equal(await kubectl('logs', name), `serving on ${node}`);
      await eventually(
        'kubectl top shows every pod',
        async () => (await kubectl('top', 'pods', '--no-headers')).split('\n').length === 3,
      );
      t.match(await kubectl('get', '--raw', '/dashboard/'), '<html');
      const webhook = {
        name: 'web.example.com',
        admissionReviewVersions: ['v1'],
        sideEffects: 'None',
        clientConfig: { service: { namespace, name: 'web', port: webPort } },
        objectSelector: { matchLabels: { guarded: 'yes' } },
        rules: [{ operations: ['CREATE', 'UPDATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['configmaps'] }],
      };
      const kind = 'ValidatingWebhookConfiguration';
      await kubectlOn(bench.servers[1].host).apply({
        apiVersion: 'admissionregistration.k8s.io/v1',
        kind,
        metadata: { name: 'web' },
        webhooks: [webhook],
      });
      // Server b runs no pod of the Service, so its API server must call another machine. The pods answer in plain
      // HTTP, so a TLS error proves that the call arrived.
      await eventually('the webhook is called', async () => {
        const guarded = {
          apiVersion: 'v1',
          kind: 'ConfigMap',
          metadata: { name: 'guarded', labels: { guarded: 'yes' } },
          data: { at: `${Date.now()}` },
        };
        return /failed calling webhook.*wrong version number/.test(
          await kubectlOn(bench.servers[1].host).apply(guarded).catch(String),
        );
      });
      await kubectl('delete', '--ignore-not-found', kind, 'web');
    },
  );
}

async function testEveryServer(t: Test, bench: Bench): Promise<void> {
  for (const { host } of bench.servers) {
    await t.test(`logs, exec, metrics and the dashboard work on server ${host.name}`, async (t) => {
      const kubectl = kubectlOn(host);
      for (const { name, node } of bench.webPods) {
        t.equal(await kubectl('logs', name), `serving on ${node}`);
        t.equal(await kubectl('exec', name, '--', 'cat', '/tmp/index.html'), node);
      }
      await eventually(
        'kubectl top shows every node',
        async () => (await kubectl('top', 'nodes')).match(/^\w +\d+m /gm)?.length === allHosts(bench).length,
      );
      const dashboard = host.start(['flotilla', 'dashboard']);
      t.teardown(async () => void (await dashboard.stop()));
      const [, link = ''] = await dashboard.printed(/^(http:\S+)\n/);
      t.match(await host.sh('curl -fsS "$1"', link), '<html');
      t.match(await host.sh('curl -fsS "$1../api/v1/nodes/x"', link), '"name":"x"');
    });
  }
}

async function testLoadBalancers(t: Test, bench: Bench): Promise<void> {
  const { api, worker, kubectl, fetch } = bench;
  const listed = async (name: string): Promise<string> =>
    ((await api.resource(services).get({ namespace, name })).status?.loadBalancer?.ingress ?? [])
      .map(({ ip }) => ip)
      .join();

  await t.test(
    "every node serves the port of a LoadBalancer Service, and the Service's status lists all node addresses",
    async (t) => {
      const addresses = allHosts(bench).map(({ address }) => address);
      for (const address of addresses) t.match(await fetch(`${address}:${webPort}`), /^[awx]$/);
      await eventually('the status lists every node', async () => (await listed('web')) === addresses.join());
    },
  );

  await t.test("a LoadBalancer with externalTrafficPolicy: Local preserves the client's source address", async (t) => {
    await kubectl.apply(loadBalancer('local', 8001, { externalTrafficPolicy: 'Local' }));
    t.equal(await fetch(`${worker.host.address}:8001/cgi-bin/client`), '192.0.2.1');
    t.equal(await fetch(`${bench.x.host.address}:8001/cgi-bin/client`), '198.51.100.1');
    const withPods = [bench.servers[0], worker, bench.x].map(({ host }) => host.address).join();
    await eventually('the status lists the nodes with a pod', async () => (await listed('local')) === withPods);
  });

  await t.test(
    'a LoadBalancer Service gets a warning Event if its port is already used by another Service, by Flotilla or by a host program',
    async (t) => {
      const program = worker.host.start(['busybox', 'httpd', '-f', '-p', '2222', '-h', '/etc']);
      t.teardown(() => program.stop().then(() => undefined));
      await fetch(`${worker.host.address}:2222/hostname`);
      await kubectl.apply(loadBalancer('twin', webPort), loadBalancer('api', 6443), loadBalancer('ssh', 2222));
      const warnings = [
        /^twin .*used by Service traffic\/web/m,
        /^api .*used by Flotilla itself/m,
        /^ssh .*:2222: a program of this node uses/m,
      ];
      await eventually('each Service has its warning', async () => {
        const { items } = await api.resource(events).list({ namespace });
        const text = items.map(({ involvedObject, message }) => `${involvedObject.name} ${message}`).join('\n');
        return warnings.every((warning) => warning.test(text));
      });
      t.equal(await fetch(`${worker.host.address}:2222/hostname`), 'w');
    },
  );
}

async function testPolicies(t: Test, { webPods: [onA, onW, onX], kubectl, inPod }: Bench): Promise<void> {
  await t.test(
    'NetworkPolicies are enforced between machines, with both the sandbox runtime and containerd',
    async (t) => {
      if (!onA || !onW || !onX) throw new Error('a pod is missing');
      await kubectl('label', '--overwrite', 'pod', onA.name, 'trusted=yes');
      const spec = { podSelector: {}, ingress: [{ from: [{ podSelector: { matchLabels: { trusted: 'yes' } } }] }] };
      await kubectl.apply({
        apiVersion: 'networking.k8s.io/v1',
        kind: 'NetworkPolicy',
        metadata: { name: 'trusted' },
        spec,
      });
      const isShutOut = (from: string, to: string) =>
        inPod(from, `while timeout 1 wget -qO- ${to}:8080; do sleep 0.2; done`);
      await Promise.all([isShutOut(onW.name, onX.ip), isShutOut(onX.name, onW.ip)]);
      t.equal(await inPod(onA.name, `get ${onW.ip}:8080; get ${onX.ip}:8080`), 'w\nx');
      await kubectl('delete', '--ignore-not-found', 'networkpolicy', 'trusted');
    },
  );
}

async function testVolumes(t: Test, { api, servers: [a], worker, x, kubectl, inPod }: Bench): Promise<void> {
  await t.test(
    "a claim is backed by a directory on its pod's machine, which goes to the trash with the claim and can be purged",
    fullSizeOnly,
    async (t) => {
      const template = webTemplate('db', ['w', 'x'], {
        tolerations,
        volumeMounts: [{ name: 'data', mountPath: '/data' }],
      });
      const claim = {
        metadata: { name: 'data' },
        spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
      };
      const spec = {
        replicas: 2,
        selector: { matchLabels: { app: 'db' } },
        template,
        volumeClaimTemplates: [claim],
        persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
      };
      await kubectl.apply({ apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: { name: 'db' }, spec });
      for (const { metadata } of await podsOn(api, 'db', ['w', 'x']))
        await inPod(metadata.name, 'echo $NODE >/data/node');
      for (const { host } of [worker, x]) t.equal(await host.sh(`cat ${stateDirectory}/volumes/*/node`), host.name);
      await kubectl('delete', '--ignore-not-found', 'statefulset', 'db');
      await eventually(
        'the volumes are gone',
        async () => (await api.resource(persistentVolumes).list()).items.length === 0,
      );
      const ids = (await a.host.sh('flotilla volume list -A')).match(/^\w+(?= +\S+ +data-db-\d )/gm) ?? [];
      t.equal(ids.length, 2, 'both directories are in the trash');
      t.match(await a.host.flotilla('volume', 'purge', '--yes', ...ids), { code: 0 });
      for (const { host } of [worker, x]) t.equal(await host.sh(`ls -A ${stateDirectory}/volumes`), '');
    },
  );
}

async function testSilentNode(t: Test, { hosts, api, worker, x, webPods, kubectl }: Bench): Promise<void> {
  await t.test(
    'the service proxy stops routing to pods on a node that it cannot reach, unless a Service has no other endpoints',
    async (t) => {
      const { name = '', ip = '' } = webPods[2] ?? {};
      await kubectl('label', '--overwrite', 'pod', name, 'only=x');
      await kubectl.apply(loadBalancer('only-x', 8002, { selector: { only: 'x' } }));
      const leadsToX = async (port: number): Promise<boolean> =>
        new RegExp(`tcp \\. ${port} \\. \\w+ : ${ip} `).test(
          await worker.host.sh('nft list map ip flotilla-services endpoints'),
        );
      await eventually('both Services lead to x', async () => (await leadsToX(webPort)) && leadsToX(8002));
      // Only the pod network is blocked. The node still reaches the API server, so the control plane considers it
      // healthy.
      const unblock = await hosts.blockPort(x.host, 'udp', 10244);
      await eventually('the proxy avoids x', async () => !(await leadsToX(webPort)));
      t.ok(await leadsToX(8002));
      await podsOn(api, 'web', ['a', 'w', 'x']);
      await unblock();
      await eventually('the proxy uses x again', () => leadsToX(webPort));
    },
  );
}

async function testStoppedAgent(t: Test, { x, fetch }: Bench): Promise<void> {
  await t.test('Services and DNS work on a machine while Flotilla is stopped there', async (t) => {
    await x.daemon.stop();
    t.match(await fetch(`${x.host.address}:${webPort}`), /^[awx]$/);
    t.equal(await x.host.sh('dig +short @10.96.0.10 kubernetes.default.svc.cluster.local'), '10.96.0.1');
    x.start();
    await x.ready();
  });
}
