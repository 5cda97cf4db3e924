/** `flotilla status` on a server with the sandbox and a worker with containerd, which fall sick in one way after the other. */
import { endAfter } from '@flotilla/base';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { type Sickness, beginSickness, expectedCode, readFindings } from '../../chaos/cluster/sickness.ts';
import { busyboxImage } from '../../hosts/containers.ts';
import { hostsMissing, openHosts } from '../../hosts/hosts.ts';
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

async function testSickMachines(t: Test): Promise<void> {
  const hosts = await openHosts(t);
  const [a, w] = await Promise.all([hosts.add('a'), hosts.add('w')]);

  await t.test('init fails, and says why, if a firewall keeps pods from DNS and the API', async (t) => {
    t.teardown(await dropPodInput(a));
    const { code, stderr } = await a.flotilla('init', '--foreground');
    t.equal(code, 1);
    t.match(stderr, /pods on a do not reach the API at 10\.96\.0\.1:443.*firewall[^]*DNS[^]*All changes were undone/);
  });

  const server = startMachine(a, 'init');
  const joinString = await printedJoinString(server);
  t.match(server.daemon.output(), /\nAll is well\.\n/, 'init ends with the checks');
  await kubectlOn(a, 'default').apply(denyAll, database);
  await hosts.startContainerd(w);

  await t.test('a workload that is down is listed, and does not fail a join', async (t) => {
    const [finding] = await untilFindings(a, 'workload-down statefulset/default/db');
    t.match(finding?.cause, /^StatefulSet default\/db has 0 of 1 pods ready/);
  });
  const worker = startMachine(w, 'join', joinString, '--runtime=containerd');
  await worker.ready();
  await testStatus(t, server, worker);

  const sicknesses: readonly Sickness[] = [
    { kind: 'flush', machine: 'w' },
    { kind: 'port', port: 10250, machine: 'w' },
    { kind: 'slow', machine: 'w' },
    { kind: 'full', machine: 'w' },
    { kind: 'full', machine: 'a' },
  ];
  for (const sickness of sicknesses) {
    await t.test(
      `status names the cause first, and nothing once it is gone: ${Object.values(sickness).join(' ')}`,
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

  await t.test('status answers while the control plane hangs', async (t) => {
    const pid = `${server.processOf('control-plane')?.pid}`;
    await a.sh('kill -STOP "$1"', pid);
    t.teardown(() => a.sh('kill -CONT "$1" || true', pid));
    t.match(await a.flotilla('status', '--timeout=3s'), { code: 1, stdout: /^! no API server is ready/m });
  });

  await t.test('status tells a stopped Flotilla from a machine that is down', async (t) => {
    await untilFindings(a);
    await worker.daemon.stop();
    t.match((await untilFindings(a, 'node-silent node/w'))[0]?.cause, 'although its machine answers');
    await w.powerOff();
    t.equal(describeFindings(await readFindings(a))[0], 'node-down node/w');
  });
}

void t.test('status on sick machines', { skip: fullSizeOnly.skip || hostsMissing() }, testSickMachines);
