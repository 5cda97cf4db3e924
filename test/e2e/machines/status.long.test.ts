/**
 * Tests that `flotilla status` diagnoses faults, which are injected one at a time. The cluster has a server with the
 * sandbox runtime and a worker with containerd.
 */
import { endAfter } from '@flotilla/base';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { type Sickness, beginSickness, expectedCode, readFindings } from '../../chaos/cluster/sickness.ts';
import type { Host } from '../../support/hosts/host.ts';
import { busyboxImage } from '../../support/hosts/containers.ts';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { printedJoinString, startMachine } from './machines.ts';
import { describeFindings, dropPodInput, testStatus, untilFindings } from './status.ts';
import { kubectlOn } from './web-workload.ts';

const denyAll = {
  apiVersion: 'networking.k8s.io/v1',
  kind: 'NetworkPolicy',
  metadata: { name: 'deny' },
  spec: { podSelector: {}, policyTypes: ['Ingress', 'Egress'] },
};
const metadata = { labels: { app: 'db' } };
const container = { name: 'db', image: busyboxImage, command: ['sleep', '1000000'] };
const database = {
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name: 'db' },
  spec: {
    selector: { matchLabels: metadata.labels },
    template: {
      metadata,
      spec: {
        nodeSelector: { 'kubernetes.io/hostname': 'w' },
        terminationGracePeriodSeconds: 1,
        containers: [container],
      },
    },
  },
};

/** Breaks one part after another of the way from a visitor to a pod on the worker. */
async function testVisitorPaths(t: Test, a: Host, w: Host): Promise<void> {
  const kubectl = kubectlOn(a, 'kube-public');
  const spec = {
    ...database.spec.template.spec,
    containers: [{ ...container, command: ['httpd', '-f', '-p', '8080'] }],
  };
  await kubectl.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { ...metadata, name: 'site' }, spec });
  await kubectl('expose', 'pod', 'site', '--type=LoadBalancer', '--port=8080');
  await kubectl('create', 'ingress', 'site', '--rule=site.test/*=site:8080');
  await kubectl('wait', 'ingress/site', '--for=jsonpath={.status.loadBalancer.ingress}', '--timeout=5m');
  const drop = (match: string) =>
    [
      `nft 'table ip path { chain in { type filter hook prerouting priority -400; ${match} drop; }; }'`,
      'nft delete table ip path',
    ] as const;
  const ingressPid = `$(ss -ltnpH 'sport = 10080' | grep -oP 'pid=\\K\\d+')`;
  const faults = [
    ['large-packets-lost node/w', a, ...drop('udp dport 10244 meta length > 1400')],
    ['port-unreachable service/kube-public/site', a, ...drop('iifname eth0 tcp dport 8080')],
    ['port-unreachable node/a', a, `kill -STOP ${ingressPid}`, `kill -CONT ${ingressPid} || true`],
    [
      'forwarding-blocked node/w',
      w,
      "nft 'table ip path { chain on { type filter hook forward priority 0; drop; }; }'",
      'nft delete table ip path',
    ],
    ['disk-failing node/w', w, 'chattr +i /var/lib/flotilla', 'chattr -i /var/lib/flotilla'],
  ] as const;
  for (const [finding, host, inject, heal] of faults) {
    await t.test(`flotilla status exercises what visitors depend on, and reports ${finding}`, async (t) => {
      await untilFindings(a);
      await host.sh(inject);
      t.teardown(() => host.sh(heal));
      await t.resolves(untilFindings(a, finding));
    });
  }
  await kubectl('delete', 'ingress,service,pod', 'site');
}

async function testSickMachines(t: Test): Promise<void> {
  const hosts = await openHosts(t);
  const [a, w] = await Promise.all([hosts.add('a'), hosts.add('w')]);

  await t.test(
    'flotilla init fails with an explanation if a firewall blocks pods from reaching DNS and the API server',
    async (t) => {
      t.teardown(await dropPodInput(a));
      const { code, stderr } = await a.flotilla('init', '--foreground');
      t.equal(code, 1);
      t.match(stderr, /pods on a do not reach the API at 10\.96\.0\.1:443.*firewall[^]*DNS[^]*All changes were undone/);
    },
  );

  const server = startMachine(a, 'init');
  const joinString = await printedJoinString(server);
  t.match(server.daemon.output(), /\nAll is well\.\n/, 'init ends with the checks');
  await kubectlOn(a, 'default').apply(denyAll, database);
  await hosts.startContainerd(w);

  await t.test('flotilla status reports a StatefulSet that has no ready pod', async (t) => {
    const [finding] = await untilFindings(a, 'workload-down statefulset/default/db');
    t.match(finding?.cause, /^StatefulSet default\/db has 0 of 1 pods ready/);
  });
  const worker = startMachine(w, 'join', joinString, '--runtime=containerd');
  await worker.ready();
  await testStatus(t, server, worker);

  await testVisitorPaths(t, a, w);

  const sicknesses: readonly Sickness[] = [
    { kind: 'flush', machine: 'w' },
    { kind: 'port', port: 10250, machine: 'w' },
    { kind: 'slow', machine: 'w' },
    { kind: 'full', machine: 'w' },
    { kind: 'full', machine: 'a' },
  ];
  for (const sickness of sicknesses) {
    await t.test(
      `flotilla status lists the root cause of a fault first, and reports no problem once the fault is fixed: ${Object.values(sickness).join(' ')}`,
      async (t) => {
        const heal = await beginSickness(sickness, sickness.machine === 'a' ? a : w, hosts);
        const cause = `${expectedCode(sickness)} node/${sickness.machine}`;
        const findings = await untilFindings(a, cause).catch((error: unknown) => endAfter(error, [heal]));
        await heal();
        t.equal(describeFindings(findings)[0], cause);
        await untilFindings(a);
      },
    );
  }

  await t.test('flotilla status reports that no API server is ready while the control plane is frozen', async (t) => {
    const pid = `${server.processOf('control-plane')?.pid}`;
    await a.sh('kill -STOP "$1"', pid);
    t.teardown(() => a.sh('kill -CONT "$1" || true', pid));
    t.match(await a.flotilla('status', '--timeout=3s'), { code: 1, stdout: /^! no API server is ready/m });
  });

  await t.test('flotilla status names a frozen store on the only server', async (t) => {
    const pid = await a.sh(`ss -ltnpH 'sport = 2379' | grep -oP -m1 'pid=\\K\\d+'`);
    await a.sh('kill -STOP "$1"', pid);
    t.teardown(() => a.sh('kill -CONT "$1" || true', pid));
    t.match((await a.flotilla('status', '--timeout=3s')).stdout, /stopped by a signal[^]*the store does not answer/);
  });

  await t.test(
    'flotilla status distinguishes a machine on which Flotilla is stopped from a machine that is powered off',
    async (t) => {
      await untilFindings(a);
      await worker.daemon.stop();
      const kubectl = kubectlOn(a, 'kube-node-lease');
      const duration = await kubectl('get', 'lease', 'w', '--output=jsonpath={.spec.leaseDurationSeconds}');
      t.equal(duration, '120', 'the stopping kubelet has extended its Lease for a restart');
      // Shorten the Lease, so that the test need not wait for it to expire.
      await kubectl('patch', 'lease', 'w', '--patch={"spec": {"leaseDurationSeconds": 1}}');
      t.match((await untilFindings(a, 'node-silent node/w'))[0]?.cause, 'although its machine answers');
      await w.powerOff();
      t.equal(describeFindings(await readFindings(a))[0], 'node-down node/w');
    },
  );
}

void t.test(
  'flotilla status diagnoses faults on a server and a worker',
  { skip: fullSizeOnly.skip || hostsMissing() },
  testSickMachines,
);
