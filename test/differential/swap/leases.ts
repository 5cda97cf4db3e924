/**
 * Tests that Flotilla's scheduler and controller manager can hand leadership to the upstream ones and take it from
 * them. Both use the same Leases and users. The test runs against Flotilla's API server and against kube-apiserver.
 */
import { writeFileSync } from 'node:fs';
import { deployments, leases, nodes, pods } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type ControlPlane, type Maker, startControlPlane } from '../../support/control-plane/control-plane.ts';
import type { Daemon } from '../../support/hosts/commands.ts';

const leaseSeconds = 30;
const elections = [
  { part: 'controllers', lease: 'kube-controller-manager', ports: { real: 10_257, flotilla: 11_257 } },
  { part: 'scheduler', lease: 'kube-scheduler', ports: { real: 10_259, flotilla: 11_259 } },
] as const;

function startPair(plane: ControlPlane, maker: Maker): Promise<readonly Daemon[]> {
  const timings = [
    `--leader-elect-lease-duration=${leaseSeconds}s`,
    ...(maker === 'real' ? ['--leader-elect-renew-deadline=25s'] : []),
  ];
  return Promise.all(
    elections.map(({ part, ports }) => plane.start(part, maker, [...timings, `--secure-port=${ports[maker]}`])),
  );
}

/**
 * Checks the scheduler and the controller manager of one implementation (`maker`: Kubernetes or Flotilla), and returns
 * how many of the two report in their metrics that they are the leader.
 */
async function leadersOf({ host }: ControlPlane, maker: Maker): Promise<number> {
  const scrape = 'curl --silent --fail --insecure --cert /etc/admin.pem "https://127.0.0.1:$1/metrics"';
  const pages = await Promise.all(elections.map(({ ports }) => host.sh(scrape, String(ports[maker]))));
  return pages.filter((page) => /^leader_election_master_status\S+ 1$/m.test(page)).length;
}

async function readLeases({ api }: ControlPlane) {
  const read = (name: string) => api.resource(leases).get({ namespace: 'kube-system', name });
  return (await Promise.all(elections.map(({ lease }) => read(lease)))).map(({ spec }) => spec);
}

export async function addNode({ api }: ControlPlane): Promise<void> {
  const status = { capacity: { pods: '10000' } };
  const metadata = { name: 'n1', labels: { 'kubernetes.io/hostname': 'n1' } };
  await api.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata, spec: {}, status });
}

/**
 * Creates a Deployment, and waits until it has a pod that is bound to a node. This shows that both the controller
 * manager and the scheduler are working.
 */
export async function untilWorkIsDone({ api }: ControlPlane, name: string): Promise<void> {
  const labels = { app: name };
  const nodeSelector = { 'kubernetes.io/hostname': 'n1' };
  const spec = { containers: [{ name: 'c', image: 'none' }], nodeSelector, tolerations: [{ operator: 'Exists' }] };
  await api.resource(deployments).create({
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { namespace: 'default', name },
    spec: { selector: { matchLabels: labels }, strategy: {}, template: { metadata: { labels }, spec } },
  });
  const selection = { labelSelector: `app=${name}`, fieldSelector: 'spec.nodeName=n1' };
  await until(`${name} has a pod on a node`, async () => (await api.resource(pods).list(selection)).items.length > 0, {
    pauseMs: 500,
  });
}

/**
 * Starts the scheduler and controller manager of `maker` (Kubernetes or Flotilla) next to the current leaders, and
 * checks that they stay on standby. Then kills the leaders and checks that the standbys take over.
 */
async function handOver(t: Test, plane: ControlPlane, leaders: readonly Daemon[], maker: Maker) {
  const holders = (await readLeases(plane)).map((lease) => lease?.holderIdentity);
  const standbys = await startPair(plane, maker);
  const outlastedMs = Date.now() + 1_500 * leaseSeconds;
  await t.resolves(untilWorkIsDone(plane, `before-${maker}`), `the leaders work while ${maker} stands by`);
  const hasOutlasted = async (): Promise<boolean> =>
    (await readLeases(plane)).every((lease) => Date.parse(lease?.renewTime ?? '') > outlastedMs);
  await until('the Leases have been renewed for longer than their duration', hasOutlasted, { pauseMs: 1_000 });
  const present = (await readLeases(plane)).map((lease) => lease?.holderIdentity);
  t.same(present, holders, `${maker} respects the live Leases`);
  t.equal(await leadersOf(plane, maker), 0);
  t.notOk(
    [...leaders, ...standbys].some((daemon) => daemon.hasExited()),
    'nobody has exited',
  );

  await Promise.all(leaders.map((daemon) => daemon.stop('SIGKILL')));
  await until(`${maker} leads`, async () => (await leadersOf(plane, maker)) === elections.length, { pauseMs: 1_000 });
  await t.resolves(untilWorkIsDone(plane, `after-${maker}`), `${maker} takes over`);
  return standbys;
}

export async function takeTurns(t: Test, apiserver: Maker): Promise<void> {
  const plane = await startControlPlane(t, { store: apiserver, apiserver });
  const { host, tls } = plane;
  writeFileSync(host.path('/etc/admin.pem'), tls.cert + tls.key);
  await addNode(plane);

  const real = await startPair(plane, 'real');
  await untilWorkIsDone(plane, 'first');
  const ours = await handOver(t, plane, real, 'flotilla');
  await handOver(t, plane, ours, 'real');
}
