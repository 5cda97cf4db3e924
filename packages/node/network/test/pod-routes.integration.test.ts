/** Tests when the kubelet reconciles the machine's pod network, and which problems it reports. */
import { until } from '@flotilla/base/test/support/until';
import { coverDirectory, hideProgram, sh, standIn } from '@flotilla/linux/test/support/own-machine';
import { setTimeout } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { type Node, type Pod, nodes } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createManualClock, createTaskGroup } from '@flotilla/base';
import { createFiles, createRecordingLogger } from '@flotilla/base/test/support/bench';
import { type PodRouteSettings, createPodRoutes } from '@flotilla/network';
import {
  asRootOfNode as options,
  createUplink,
  distantNode,
  listNodeRoutes,
  neighborNode,
  ownNode,
  settings,
  startPod,
} from './support/machine.ts';

const neighborRoute = '10.244.2.0/24 via 192.0.2.12 dev uplink';
const unknownNodes =
  'the other nodes are not known yet; if that lasts, check that the group system:nodes may list and watch nodes';

/** Replaces `ip monitor` with a process that prints nothing, so that only the test triggers reconciliation passes. */
const silenceMonitor = (t: Test) => standIn(t, 'setpriv', 'exec sleep 1000');

/** Starts the route reconciler against an API server that delays the list of Nodes until `listNodes` is called. */
async function startRoutes(
  t: Test,
  changed: Partial<PodRouteSettings> = {},
  all: readonly Node[] = [ownNode, neighborNode],
) {
  const [server, clock, logger, group] = [
    createMemoryServer(),
    createManualClock(),
    createRecordingLogger(),
    createTaskGroup(),
  ];
  const client = server.client();
  for (const node of all) await client.resource(nodes).create(node);
  let answerList = (): void => undefined;
  const listed = new Promise<void>((resolve) => (answerList = resolve));
  server.intercept = () => listed;
  const seen = { reports: [] as (string | undefined)[], problems: [] as (string | undefined)[], pods: [] as Pod[] };
  const routes = createPodRoutes({
    ...settings,
    endWithKubelet: false,
    ...changed,
    onRepairProblem: (problem) => seen.reports.push(problem),
    changed: () => seen.problems.push(routes.problem()),
    pods: { list: () => seen.pods },
    client,
    clock,
    logger,
  });
  const close = async (): Promise<void> => {
    answerList();
    await group.close();
    await routes.close();
  };
  t.teardown(close);
  await routes.start(group);
  /**
   * Runs `cause` and waits for the next check to finish, which it detects by the `onRepairProblem` call that ends each
   * check.
   */
  const awaitCheck = async (cause: () => unknown): Promise<void> => {
    const before = seen.reports.length;
    await cause();
    await until(() => seen.reports.length > before);
    await clock.advance(0);
  };
  const tick = () => awaitCheck(() => clock.advance(2000));
  const listNodes = async (): Promise<void> => {
    await awaitCheck(answerList);
    // Run one more check, because the first list of Nodes may have requested a second pass.
    await tick();
  };
  return { ...seen, api: client.resource(nodes), clock, logger, routes, close, awaitCheck, tick, listNodes };
}

t.test(
  'the kubelet writes the nftables rules for pod interfaces before it has listed the Nodes, and updates routes as soon as a Node changes',
  options,
  async (t) => {
    createUplink(t);
    silenceMonitor(t);
    const { api, clock, logger, routes, problems, reports, close, awaitCheck, listNodes } = await startRoutes(t);
    t.strictSame([routes.problem(), problems], [`pod network not ready: ${unknownNodes}`, []]);
    t.equal(sh('nft list tables'), 'table inet flotilla-links\ntable arp flotilla-links');
    await listNodes();
    t.strictSame([listNodeRoutes(), problems], [[neighborRoute], [undefined]]);

    await awaitCheck(() => api.create(distantNode));
    t.equal(listNodeRoutes().length, 2);
    await awaitCheck(() => api.delete({ name: 'distant' }));
    const status = { addresses: [{ type: 'InternalIP', address: '192.0.2.22' }] };
    await awaitCheck(async () => api.updateStatus({ ...(await api.get({ name: 'neighbor' })), status }));
    const moved = ['10.244.2.0/24 via 192.0.2.22 dev uplink'];
    t.strictSame(listNodeRoutes(), moved);

    sh('ip route flush proto 244');
    const neighbor = await api.get({ name: 'neighbor' });
    await api.update({ ...neighbor, metadata: { ...neighbor.metadata, labels: { rack: '1' } } });
    await clock.advance(0);
    await close();
    t.strictSame(listNodeRoutes(), [], 'a new label causes no pass');
    t.strictSame([new Set(reports), logger.lines, clock.pending], [new Set([undefined]), [], 0]);
    t.match(sh('nft list tables'), 'flotilla-pods', 'the network outlives the kubelet');
  },
);

t.test(
  'without kernel notifications, the kubelet checks sysctls every 2 s and the rest of the pod network once a minute',
  options,
  async (t) => {
    createUplink(t);
    silenceMonitor(t);
    const { api, tick, awaitCheck, listNodes, close } = await startRoutes(t, { endWithKubelet: true });
    await listNodes();
    await awaitCheck(() => api.create(distantNode));
    sh('ip route flush proto 244; echo 0 > /proc/sys/net/ipv4/ip_forward');
    await tick();
    t.equal(sh('cat /proc/sys/net/ipv4/ip_forward'), '1');
    for (let seconds = 4; seconds < 60; seconds += 2) await tick();
    t.equal(listNodeRoutes().length, 0);
    await tick();
    t.equal(listNodeRoutes().length, 2);
    await close();
    t.strictSame(
      [listNodeRoutes(), sh('nft list tables; ip link show type vxlan')],
      [[], ''],
      'it can end with the kubelet',
    );
  },
);

/**
 * Runs periodic checks until the condition is true, and returns whether it is. It stops well before the resync after
 * one minute, which would repair the network anyway.
 */
async function isRepairedEarly(tick: () => Promise<void>, condition: () => boolean): Promise<boolean> {
  for (let round = 0; round < 14 && !condition(); round++) await setTimeout(2 ** round).then(tick);
  return condition();
}

t.test(
  'a kernel notification triggers a network repair, which recreates a deleted link only for a running pod',
  options,
  async (t) => {
    createUplink(t);
    await startPod(t);
    const { pods, tick, listNodes } = await startRoutes(t);
    const podIn = (phase: string, metadata = {}) => ({ metadata, status: { phase, podIP: '10.244.1.5' } }) as Pod;
    pods.push({ metadata: {} } as Pod, podIn('Running'));
    await listNodes();
    const hasLink = (): boolean => sh('ip link').includes('pod0af40105');
    sh('ip link delete pod0af40105');
    t.ok(await isRepairedEarly(tick, hasLink));
    sh('ip route flush proto 244');
    t.ok(await isRepairedEarly(tick, () => listNodeRoutes().length === 1));
    pods.splice(1, 1, podIn('Succeeded'), podIn('Running', { deletionTimestamp: '2026-01-01T00:00:00Z' }));
    sh('ip link delete pod0af40105; ip route flush proto 244');
    t.ok(await isRepairedEarly(tick, () => listNodeRoutes().length === 1));
    t.equal(hasLink(), false);
  },
);

t.test(
  'if the "ip monitor" command cannot be started, the kubelet falls back to repairing pod routes at every periodic check',
  options,
  async (t) => {
    createUplink(t);
    hideProgram(t, 'setpriv');
    const { logger, tick, listNodes } = await startRoutes(t);
    await listNodes();
    sh('ip route flush proto 244');
    await tick();
    t.strictSame(listNodeRoutes(), [neighborRoute]);
    t.strictSame(logger.lines[0], ['warn', 'failed to watch the links and routes', { reason: 'spawn setpriv EACCES' }]);
  },
);

t.test(
  'a pod network failure keeps a new node NotReady, whereas a Ready node stays Ready and reports the failure only if it persists',
  options,
  async (t) => {
    createUplink(t);
    silenceMonitor(t);
    const [lose, regain] = ['flush uplink', 'add 192.0.2.11/24 dev uplink'].map(
      (words) => () => sh(`ip address ${words}`),
    );
    const reason = 'no link of this machine has the address 192.0.2.11';
    lose?.();
    const { api, logger, routes, problems, reports, tick, awaitCheck, listNodes } = await startRoutes(t, {}, []);
    t.strictSame([reports, routes.problem()], [[undefined], `pod network not ready: ${unknownNodes}`]);
    await listNodes();
    t.strictSame([reports.at(-1), problems], [reason, [`pod network not ready: ${reason}`]]);
    t.strictSame(logger.take(), [['warn', 'failed to set up the pod network', { reason }]]);
    regain?.();
    await tick();
    t.strictSame([reports.at(-1), problems.slice(1), logger.take()], [undefined, [undefined], []]);

    lose?.();
    await awaitCheck(() => api.create(neighborNode));
    t.equal(reports.at(-1), undefined);
    await tick();
    t.strictSame([reports.at(-1), routes.problem(), problems.length], [reason, undefined, 2]);
  },
);

t.test('the kubelet immediately reports an nftables table that it cannot write', options, async (t) => {
  createUplink(t);
  silenceMonitor(t);
  standIn(t, 'nft', 'echo "no nftables" >&2; exit 1');
  const { reports } = await startRoutes(t);
  t.strictSame(new Set(reports), new Set(["the nftables table inet flotilla-links can't be written: no nftables"]));
});

t.test(
  "a restarted kubelet that manages the machine's network adopts the existing pod network, and keeps maintaining its iptables rules",
  options,
  async (t) => {
    createUplink(t);
    silenceMonitor(t);
    standIn(t, 'iptables', 'echo >> /run/iptables-calls');
    const countCalls = (): number => Number(sh('wc -l < /run/iptables-calls'));
    const first = await startRoutes(t, { isManaged: true });
    t.match(first.routes.problem(), unknownNodes);
    await first.listNodes();
    await first.close();

    coverDirectory(t, `/proc/${process.pid}/net`, {});
    const { routes, tick, listNodes } = await startRoutes(t, { isManaged: true });
    t.equal(routes.problem(), undefined);
    await listNodes();
    const calls = countCalls();
    await tick();
    t.equal(countCalls(), calls, 'the kernel announces the changes of an iptables that uses nftables');
    sh('nft add table ip filter');
    t.ok(await isRepairedEarly(tick, () => countCalls() === calls + 1));
    createFiles(`/proc/${process.pid}/net`, { ip_tables_names: 'filter\n' });
    await tick();
    t.equal(countCalls(), calls + 2, 'the legacy iptables is asked at each check');
  },
);

t.test("a new node stays NotReady while the kernel rejects the filter rules of its pods' links", options, async (t) => {
  createUplink(t);
  silenceMonitor(t);
  const refuseArp =
    'rules=$(cat); case $rules in *"table arp"*) echo no arp >&2; exit 1;; esac; echo "$rules" | nft "$@"';
  const accept = standIn(t, 'nft', refuseArp);
  const { routes, tick, listNodes } = await startRoutes(t);
  await listNodes();
  t.strictSame([listNodeRoutes(), routes.problem()], [[neighborRoute], 'pod network not ready: no arp']);
  accept();
  await tick();
  t.equal(routes.problem(), undefined);
});
