/**
 * End-to-end tests on machines that boot Debian with ufw or firewalld. They cover `init` and `join` under systemd,
 * published ports, firewall reloads, a reboot, and `leave`.
 */
import { readFileSync } from 'node:fs';
import t, { type Test } from 'tap';
import type { ApiClient } from '@flotilla/api-client';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import type { BootedHost } from '../../support/hosts/booted-host.ts';
import { busyboxImage } from '../../support/hosts/containers.ts';
import { type Hosts, bootedHostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { kubernetesDirectory, skipWithout } from '../../support/programs.ts';
import { missingTools } from '../../support/tools.ts';
import { eventually, stateDirectory } from './machines.ts';
import { type Kubectl, kubectlOn, loadBalancer, namespace, podsOn } from './web-workload.ts';

const firewalls = {
  ufw: {
    enable: 'ufw --force enable',
    reload: 'ufw reload',
    allowPods: 'ufw allow from 10.244.0.0/16 to any port 9100 proto tcp',
    allow: (port: string) => `ufw allow ${port}`,
  },
  firewalld: {
    enable: 'systemctl enable --now firewalld; firewall-cmd --state',
    reload: 'firewall-cmd --reload',
    allowPods: 'firewall-cmd --zone=trusted --add-port=9100/tcp',
    allow: (port: string) => `firewall-cmd --add-port=${port}; firewall-cmd --permanent --add-port=${port}`,
  },
};

type Machine = BootedHost & { readonly firewall: (typeof firewalls)['ufw'] };

interface Bench {
  readonly hosts: Hosts;
  /** The two machines of the cluster. The server uses the sandbox runtime, and the worker uses containerd. */
  readonly machines: readonly [server: Machine, worker: Machine];
}

interface Cluster extends Bench {
  readonly api: ApiClient;
  readonly kubectl: Kubectl;
}

const ports = { ingress: 80, loadBalancer: 8000, hostPort: 8081, nodePort: 30080 };
/** A node port that the test never opens in either firewall, so it must stay unreachable from outside. */
const closedPort = 30081;

const server = `trap 'echo term >>/marks/log; sleep 1; echo clean exit >>/marks/log; exit' TERM
mkdir -p /tmp/www; echo hello >/tmp/www/index.html; httpd -f -h /tmp/www -p 0.0.0.0:8080 & wait`;
const container = {
  name: 'web',
  image: busyboxImage,
  command: ['sh', '-c', server],
  ports: [{ containerPort: 8080, hostPort: ports.hostPort }],
  volumeMounts: [{ name: 'marks', mountPath: '/marks' }],
};
const volumes = [{ name: 'marks', hostPath: { path: '/home/marks', type: 'DirectoryOrCreate' } }];
const labels = { app: 'web' };
const servicePorts = [
  { name: 'open', port: ports.loadBalancer, targetPort: 8080, nodePort: ports.nodePort },
  { name: 'closed', port: 8001, targetPort: 8080, nodePort: closedPort },
];
const workload = [
  { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } },
  {
    apiVersion: 'apps/v1',
    kind: 'DaemonSet',
    metadata: { name: 'web' },
    spec: {
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [container], volumes } },
    },
  },
  loadBalancer('web', ports.loadBalancer, { ports: servicePorts }),
  {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { name: 'web' },
    spec: { defaultBackend: { service: { name: 'web', port: { number: ports.loadBalancer } } } },
  },
];

async function bootMachines(t: Test, names: readonly [keyof typeof firewalls, keyof typeof firewalls]): Promise<Bench> {
  const hosts = await openHosts(t);
  const archive = await hosts.busyboxArchive();
  const shared = [archive, kubernetesDirectory()];
  const [a, b] = await Promise.all([hosts.boot('a', { shared }), hosts.boot('b', { shared, containerd: true })]);
  await b.sh('ctr --namespace k8s.io images import "$1"', archive);
  const machines = [
    { ...a, firewall: firewalls[names[0]] },
    { ...b, firewall: firewalls[names[1]] },
  ] as const;
  return { hosts, machines };
}

const onBoth = <T>({ machines }: Bench, step: (machine: Machine) => Promise<T>): Promise<T[]> =>
  Promise.all(machines.map(step));

/** Returns the blocks of firewall commands in the output of `init` or `join`. */
const printedCommands = (output: string): readonly string[] =>
  output.match(/(^ {4}sudo (ufw|firewall-cmd) .*\n?)+/gm) ?? [];

const joinArguments = (initOutput: string): readonly string[] => [
  'join',
  /^flotilla join (\S+)$/m.exec(initOutput)?.[1] ?? '',
  '--runtime=containerd',
];

async function deploy(bench: Bench): Promise<Cluster> {
  const [a] = bench.machines;
  await a.sh('flotilla image load "$1"', await bench.hosts.busyboxArchive());
  const kubectl = kubectlOn(a);
  await kubectl.apply(...workload);
  return { ...bench, kubectl, api: await bench.hosts.apiClient(a, `${stateDirectory}/kubeconfig`) };
}

function untilPodsConnect({ api, kubectl }: Cluster): Promise<void> {
  const script = `nslookup -timeout=2 -type=a web.${namespace}.svc.cluster.local; nc -w 2 10.96.0.1 443 </dev/null
    for pod; do printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 2 $pod 8080 | grep hello; done`;
  return eventually('each pod reaches DNS, the API and the other pod', async () => {
    const pods = await podsOn(api, 'web', ['a', 'b']);
    const addresses = pods.map(({ status }) => status?.podIP ?? '');
    for (const { metadata } of pods)
      await kubectl('exec', metadata.name, '--', 'sh', '-ec', script, 'sh', ...addresses);
    return true;
  });
}

/** Returns true if a client outside the cluster gets the test page from the given machine and port. */
async function answers({ hosts }: Bench, { address }: Machine, port: number): Promise<boolean> {
  const curl = ['curl', '--noproxy', '*', '--silent', '--connect-timeout', '2', '--max-time', '30'];
  return (await hosts.outside.run([...curl, `http://${address}:${port}`])).stdout.includes('hello');
}

/**
 * Requests each port on both machines from outside the cluster, and returns the ports that answer as `MACHINE:PORT`.
 */
async function listAnswering(bench: Bench, numbers: readonly number[]): Promise<readonly string[]> {
  const asked = bench.machines.flatMap((machine) =>
    numbers.map(async (port) => ((await answers(bench, machine, port)) ? [`${machine.name}:${port}`] : [])),
  );
  return (await Promise.all(asked)).flat();
}

async function testOpenPorts(t: Test, cluster: Cluster): Promise<void> {
  await untilPodsConnect(cluster);
  await onBoth(cluster, async (machine) => {
    for (const port of Object.values(ports))
      await eventually(`${machine.name} answers at port ${port}`, () => answers(cluster, machine, port));
  });
  t.strictSame(await listAnswering(cluster, [closedPort]), []);
}

/**
 * Waits until each machine serves all published ports to a client on the machine itself. This works even while the
 * ports are closed, because the firewalls do not filter local traffic.
 */
function untilServed(bench: Bench): Promise<unknown> {
  const script = `for port; do echo -e 'GET / HTTP/1.0\\r\\n\\r' | { exec 3<>/dev/tcp/$0/$port; cat >&3; grep hello <&3; }; done`;
  const numbers = [...Object.values(ports), closedPort].map(String);
  return onBoth(bench, (machine) =>
    eventually(`${machine.name} serves all ports`, async () => {
      return (await machine.run(['timeout', '10', 'bash', '-ec', script, machine.address, ...numbers])).code === 0;
    }),
  );
}

function openServicePorts(bench: Bench): Promise<unknown> {
  const numbers = [ports.loadBalancer, ports.hostPort, ports.nodePort];
  return onBoth(bench, ({ sh, firewall }) => sh(numbers.map((port) => firewall.allow(`${port}/tcp`)).join('\n')));
}

/**
 * Lists a machine's files, units, links, routes, firewall rules, mounts, cgroups, sysctls and processes, for a
 * comparison before `init` and after `leave`. It omits what belongs to the test, to systemd and to containerd, and the
 * rules that the test adds to the firewalls. Only some of the nftables rules are listed, because firewalld keeps the
 * chains of an empty zone until it is reloaded.
 */
async function describeMachine(host: BootedHost): Promise<readonly string[]> {
  const listing = await host.sh(`set +e; exec 2>/dev/null
    find / /var/lib /run /dev/shm /tmp -xdev \\( -path /usr -o -path /var/log -o -path /run/systemd -o -path /run/log \\) -prune -o -print
    find /etc -type f -exec md5sum {} +
    systemctl list-units --all --plain --no-legend --type=service,scope,slice,mount | cut -d' ' -f1 | grep -E 'flotilla|netns|cri-'
    ip -brief link | cut -d@ -f1; ip -4 address | grep inet; ip -4 route show table all; ip rule; cut -d' ' -f2,3 /proc/mounts
    nft list tables; nft --stateless list ruleset | grep -E 'flotilla|10\\.244\\.'; iptables -S | grep flotilla
    find /sys/fs/cgroup -type d ! -name '*.service' ! -name '*.mount'; sysctl net.ipv4.conf net.ipv4.ip_forward; ps -eo comm | grep -E 'node|Main|perl|httpd|shim'
    true`);
  const foreign =
    /containerd|k8s\.io|^\/var\/lib\/(cni|systemd|private)|^\/root\/\.kube|^\/tmp\/systemd-|^\/var\/tmp\/systemd-|ufw\.lock|ufw\/user6?\.rules|zones\/public\.xml/;
  return [...new Set(listing.split('\n').filter((line) => !foreign.test(line)))].sort();
}

async function leave({ machines: [a, b] }: Bench): Promise<void> {
  await b.sh('flotilla leave --yes');
  await a.sh('flotilla leave --force --yes; rm -r /var/lib/flotilla/last-snapshots; rmdir /var/lib/flotilla || true');
}

function listChanges(before: readonly string[], after: readonly string[]): readonly string[] {
  const only = (lines: readonly string[], others: readonly string[]) => lines.filter((line) => !others.includes(line));
  return [...only(before, after).map((line) => `- ${line}`), ...only(after, before).map((line) => `+ ${line}`)];
}

const skip = bootedHostsMissing() || missingTools('containerd', 'curl') || skipWithout('kubernetes');

void t.test('a cluster works on a server that runs ufw and a worker that runs firewalld', { skip }, async (t) => {
  const bench = await bootMachines(t, ['ufw', 'firewalld']);
  const [a, b] = bench.machines;
  await onBoth(bench, ({ sh, firewall }) => sh(firewall.enable));
  const before = await onBoth(bench, describeMachine);

  const initOutput = await a.sh('flotilla init');
  t.match(initOutput, /^ufw is active/m);
  await t.test(
    'flotilla join names the firewall that blocks it, and prints commands that open the blocked ports',
    fullSizeOnly,
    async (t) => {
      const closedServer = (await b.flotilla(...joinArguments(initOutput))).stderr;
      t.match(closedServer, /6443: .*open this TCP port there.*\nIf ufw is active there/);
      await a.sh(printedCommands(closedServer)[0] ?? '');
      const closedWorker = (await b.flotilla(...joinArguments(initOutput))).stderr;
      t.match(closedWorker, /UDP port 10244.*\nNo packet .* has arrived here.\nfirewalld is active on this machine/);
      await b.sh(printedCommands(closedWorker)[0] ?? '');
      await a.sh(`ufw prepend deny 10244/udp`);
      const closedTunnel = (await b.flotilla(...joinArguments(initOutput))).stderr;
      t.match(closedTunnel, /Packets of the pod network arrive here.*\nIf ufw is active there.*\n.* 10244 proto udp/);
      await a.sh(`ufw delete deny 10244/udp`);
    },
  );
  const [serverPorts = '', serverIngress = ''] = printedCommands(initOutput);
  await Promise.all([a.sh(serverPorts), b.sh(b.firewall.allow('10244/udp'))]);
  const [workerPorts = '', workerIngress = ''] = printedCommands(
    await b.sh('flotilla "$@"', ...joinArguments(initOutput)),
  );
  await b.sh(workerPorts);
  const cluster = await deploy(bench);

  await t.test(
    'with ufw and firewalld active, pods reach DNS, the API and each other, and published ports stay closed to outside clients',
    async (t) => {
      await untilPodsConnect(cluster);
      await untilServed(bench);
      t.strictSame(await listAnswering(bench, Object.values(ports)), []);
    },
  );
  await t.test(
    'published ports answer outside clients once the administrator opens them in ufw and firewalld',
    async (t) => {
      await Promise.all([a.sh(serverIngress), b.sh(workerIngress)]);
      await openServicePorts(bench);
      await testOpenPorts(t, cluster);
    },
  );
  await t.test("pods reach another program's port on their machine only once the firewall allows it", async (t) => {
    // systemd would replace an argument that begins with `$`.
    const listen = `systemd-run --unit=other perl -MIO::Socket -e 'my $s = IO::Socket::INET->new(LocalPort => 9100, Listen => 5); 1 while $s->accept'`;
    for (const { name, address, sh, firewall } of bench.machines) {
      const [pod] = (await podsOn(cluster.api, 'web', ['a', 'b'])).filter(({ spec }) => spec.nodeName === name);
      const script = `for port in 9100 10250; do nc -w 2 ${address} $port </dev/null && echo $port; done; true`;
      const listReached = async () =>
        (await cluster.kubectl('exec', pod?.metadata.name ?? '', '--', 'sh', '-c', script)).trim();
      await sh(`${listen}; until ss -ltn | grep -q :9100; do systemctl is-active --quiet other; sleep 0.1; done`);
      t.equal(await listReached(), '10250', name);
      await sh(firewall.allowPods);
      t.equal(await listReached(), '9100\n10250', name);
      await sh(
        `systemctl stop other; ${firewall.allowPods.replace('allow', 'delete allow').replace('--add', '--remove')}`,
      );
    }
  });
  await t.test('pod networking and published ports keep working after ufw and firewalld are reloaded', async (t) => {
    await onBoth(bench, ({ sh, firewall }) => sh(firewall.reload));
    await testOpenPorts(t, cluster);
  });
  await t.test(
    'a reboot stops the pods gracefully, and pod networking and published ports work again afterwards',
    async (t) => {
      await onBoth(bench, ({ reboot }) => reboot());
      for (const { path } of bench.machines)
        t.equal(readFileSync(path('/home/marks/log'), 'utf8'), 'term\nclean exit\n');
      await testOpenPorts(t, cluster);
    },
  );
  await t.test(
    'flotilla leave restores the files, units, network settings and firewall rules that a machine had before it joined',
    async (t) => {
      await leave(bench);
      const after = await onBoth(bench, describeMachine);
      t.strictSame(
        after.map((lines, i) => listChanges(before[i] ?? [], lines)),
        [[], []],
      );
    },
  );
});

void t.test(
  'a cluster works when firewalld on the server and ufw on the worker are enabled after the cluster was created',
  { skip: skip || fullSizeOnly.skip },
  async (t) => {
    const bench = await bootMachines(t, ['firewalld', 'ufw']);
    const [a, b] = bench.machines;
    const initOutput = await a.sh('flotilla init');
    t.strictSame(printedCommands(initOutput), []);
    await b.sh('flotilla "$@"', ...joinArguments(initOutput));
    const cluster = await deploy(bench);
    await eventually(
      'a port answers without firewalls',
      async () => (await listAnswering(bench, [closedPort])).length === 2,
    );

    await onBoth(bench, ({ sh, firewall }) => sh(firewall.enable));
    // Running `init` and `join` again resumes the existing machines, and prints the firewall commands that open their
    // ports.
    const serverCommands = printedCommands(await a.sh('flotilla init'));
    await a.sh(serverCommands[0] ?? '');
    const workerCommands = printedCommands(await b.sh('flotilla "$@"', ...joinArguments(initOutput)));
    await b.sh(workerCommands[0] ?? '');
    await untilPodsConnect(cluster);
    await untilServed(bench);
    t.strictSame(await listAnswering(bench, Object.values(ports)), []);
    await Promise.all([a.sh(serverCommands[1] ?? ''), b.sh(workerCommands[1] ?? '')]);
    await openServicePorts(bench);
    await testOpenPorts(t, cluster);

    await t.test(
      'pod networking and published ports work after a restart of the firewalls, a flush of all rules, and a reboot',
      async (t) => {
        await Promise.all([a.sh('systemctl restart firewalld'), b.sh('ufw disable; ufw --force enable')]);
        await testOpenPorts(t, cluster);
        await Promise.all([
          a.sh('nft flush ruleset; systemctl restart firewalld flotilla; firewall-cmd --state'),
          b.sh('nft flush ruleset; ufw --force enable; systemctl restart flotilla'),
        ]);
        await testOpenPorts(t, cluster);
        await onBoth(bench, ({ reboot }) => reboot());
        await testOpenPorts(t, cluster);
      },
    );
    await t.test(
      "flotilla leave keeps the administrator's own sources in firewalld's trusted zone, even while firewalld is stopped",
      async (t) => {
        await a.sh('firewall-cmd --permanent --zone=trusted --add-source=198.51.100.0/24; systemctl stop firewalld');
        await leave(bench);
        t.equal(await a.sh('firewall-offline-cmd --zone=trusted --list-sources'), '198.51.100.0/24');
        t.notMatch(await b.sh('iptables -S; nft list tables'), 'flotilla');
      },
    );
  },
);
