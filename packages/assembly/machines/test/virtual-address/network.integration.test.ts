/** Tests holding and checking the virtual address on a real link, whose other end belongs to a neighboring machine. */
import { onOwnSystem } from '../support/own-system.ts';
import { type Lease, configMaps, leases } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { type Clock, createManualClock, createTaskGroup, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createRecordingLogger, describeFailure } from '@flotilla/base/test/support/bench';
import { sh, standIn } from '@flotilla/linux/test/support/own-machine';
import t, { type Test } from 'tap';
import { checkBesideVirtualAddress, publishAddresses } from '../../dist/set-up/addresses.js';
import { resumedRecord } from '../../dist/set-up/request.js';
import { checkVirtualAddress } from '../../dist/status/virtual-address.js';
import { flotillaConfig } from '../../dist/trust/cluster-info.js';
import { virtualAddressProblems } from '../../dist/virtual-address/checks.js';
import { keepVirtualAddress } from '../../dist/virtual-address/keeper.js';
import { leaseNotes, renewedLease, virtualAddressLease } from '../../dist/virtual-address/lease.js';
import { type Heard, findLink, openLink } from '../../dist/virtual-address/link.js';
import { createContext, serverRecord, signal, startKind, workerRecord } from '../support/bench.ts';
import { serveScriptedApi } from '../support/scripted-api.ts';

const [address, ownMac, neighborMac] = ['192.0.2.100', '02:00:00:00:00:01', '02:00:00:00:00:02'];
const place = { address, nodeName: 'one', preferredLink: 'eth0' };
const leasePath = `/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/${virtualAddressLease.name}`;
const onNeighbor = (command: string) => sh(`nsenter --net=/run/netns/neighbor ip ${command}`);
const isHeld = (): boolean => sh('ip address show eth0').includes(`${address}/32`);
const settingsWith = (virtualAddress: string) => ({ ...serverRecord.settings, virtualAddress });
const ownLease = (rival?: string) => renewedLease(undefined, { ...place, isHealthy: true, rival, wallMs: Date.now() });
const awaitLink = (name: string) => until(() => findLink(address, name), { equals: name });

if (onOwnSystem.skip === false) {
  sh(`ip link set eth0 address ${ownMac}; ip netns add neighbor; ip link set peer0 netns neighbor`);
  onNeighbor(`link set peer0 address ${neighborMac} up`);
  t.beforeEach(async () => {
    onNeighbor('address flush dev peer0');
    sh('ip link set eth0 up');
    await awaitLink('eth0');
  });
}

/** Returns a clock that stands still while the timeout of a request or a helper's command is pending. */
function createPatientClock() {
  const [manual, timeouts] = [createManualClock(), new Set<unknown>()];
  const clock: Clock = {
    ...manual,
    after(delayMs, callback) {
      if (delayMs < 2_000) return manual.after(delayMs, callback);
      timeouts.add(callback);
      return { cancel: () => void timeouts.delete(callback) };
    },
  };
  /** Advances the clock until the condition holds, and returns the milliseconds that have passed on it. */
  async function runUntil(condition: () => unknown): Promise<number> {
    const startMs = clock.monotonicMs();
    const step = async () => {
      if (timeouts.size === 0) await manual.advance(250);
      return condition();
    };
    await until(String(condition), step, { pauseMs: 1, maxPauseMs: 1 });
    return clock.monotonicMs() - startMs;
  }
  return { clock, runUntil };
}

async function startHolder(t: Test) {
  const [{ clock, runUntil }, logger, group] = [createPatientClock(), createRecordingLogger(), createTaskGroup()];
  const server = createMemoryServer();
  const api = server.client();
  const options = { ...place, api, isHealthy: () => true, clock, logger };
  group.run('keeper', (running) => keepVirtualAddress(options, running));
  t.teardown(() => group.close());
  await runUntil(() => logger.lines.length === 2 && isHeld());
  const runFor = (ms: number, endMs = clock.monotonicMs() + ms) => runUntil(() => clock.monotonicMs() >= endMs);
  return { server, logger, group, runUntil, runFor, read: () => api.resource(leases).get(virtualAddressLease) };
}

t.test(
  'a server claims the virtual address, holds it, and frees it and the Lease when it stops',
  onOwnSystem,
  async (t) => {
    const { logger, group, read } = await startHolder(t);
    await group.close();
    t.strictSame([isHeld(), (await read()).spec?.holderIdentity], [false, '']);
    t.strictSame(logger.lines, [
      ['info', 'claiming the virtual address', { address, link: 'eth0', lease: 'own' }],
      ['info', 'holding the virtual address', { address, link: 'eth0', lease: 'own' }],
      ['info', 'gave up the virtual address', { address, link: 'eth0' }],
    ]);
  },
);

t.test(
  'the Lease names a machine that keeps answering for the virtual address, until it stops',
  onOwnSystem,
  async (t) => {
    const { runUntil, read } = await startHolder(t);
    const rival = async () => (await read()).metadata.annotations?.[leaseNotes.rival];
    onNeighbor(`address add ${address}/24 dev peer0`);
    t.ok((await runUntil(async () => (await rival()) === neighborMac)) >= 5_000, 'a brief answer is not reported');
    onNeighbor('address flush dev peer0');
    await runUntil(async () => (await rival()) === undefined);
  },
);

t.test(
  'without a quorum, the holder keeps the virtual address until another machine answers for it',
  onOwnSystem,
  async (t) => {
    const { server, logger, runUntil, runFor } = await startHolder(t);
    server.intercept = () => Promise.reject(new Error('no quorum'));
    await runFor(10_000);
    t.match(logger.take().slice(2), { length: 1, 0: ['warn', 'failed to read or renew'] });
    onNeighbor(`address add ${address}/24 dev peer0`);
    await runUntil(() => logger.lines.length);
    t.strictSame(logger.lines, [['info', 'gave up the virtual address', { address, link: 'eth0', lease: 'unknown' }]]);
    t.notOk(isHeld());
  },
);

t.test(
  'a holder whose link is down releases the Lease, warns once, and returns with the link',
  onOwnSystem,
  async (t) => {
    const { logger, runUntil, runFor, read } = await startHolder(t);
    const reason = 'no Ethernet link that is up has an address in its subnet';
    const warnings = () => logger.lines.filter((line) => line[2]?.['reason'] === reason);
    onNeighbor('link set peer0 down');
    await runUntil(() => warnings().length);
    await runFor(3_000);
    t.strictSame(warnings(), [
      ['warn', "this server can't hold the virtual address", { address, preferredLink: 'eth0', reason }],
    ]);
    t.strictSame([isHeld(), (await read()).spec?.holderIdentity], [false, '']);
    onNeighbor('link set peer0 up');
    await runUntil(isHeld);
  },
);

t.test(
  "the virtual-address component marks its Lease as degraded while the server's agent is not ready",
  onOwnSystem,
  async (t) => {
    const [{ context, answers, server }, { clock, runUntil }] = [await serveScriptedApi(t), createPatientClock()];
    const options = { ...place, kubeconfig: context.state.kubeconfig, server, agentReadiness: `${server}/agent` };
    const isDegraded = () => (answers.get(leasePath) as Lease).metadata.annotations?.[leaseNotes.degraded] === 'true';
    answers.set(leasePath, ownLease());
    const { close } = await startKind(t, 'virtual-address', options, { clock });
    await runUntil(isDegraded);
    answers.set('/agent', {});
    await runUntil(() => !isDegraded());
    answers.set('/agent', 503);
    await runUntil(() => isDegraded() && isHeld());
    await close();
    t.notOk(isHeld());
  },
);

t.test('findLink chooses among the Ethernet links that have another address in the subnet', onOwnSystem, async (t) => {
  sh(`ip link add eth1 up type veth peer name peer1; ip link set peer1 up
    ip address add 198.51.100.1/24 dev eth1; ip address add 192.0.2.9/24 dev eth1 label eth1:1`);
  t.teardown(() => void sh('ip link delete eth1'));
  await awaitLink('eth1');
  t.strictSame(
    [address, '198.51.100.2', '198.51.100.1', '127.0.0.2', '203.0.113.1'].map((one) => findLink(one, 'lo')),
    ['eth0', 'eth1', undefined, undefined, undefined],
  );
});

t.test("a link ignores the machine's own packets, and fails if its helper exits or freezes", onOwnSystem, async (t) => {
  const [clock, heard] = [createManualClock(), [] as Heard[]];
  const open = (name: string) => openLink({ name, address, clock, onHeard: (one) => heard.push(one) });
  t.equal(await describeFailure(open('absent')), 'VIRTUAL_ADDRESS_FAILED: absent: No such device');
  standIn(t, 'perl', `echo answer ${ownMac}; echo claim ${neighborMac}; echo ready; exec sleep infinity`);
  const link = await open('eth0');
  t.strictSame(heard, [{ type: 'claim', mac: neighborMac }]);
  const frozen = describeFailure(link.perform(['hold']));
  await clock.advance(4_000);
  t.equal(await frozen, 'VIRTUAL_ADDRESS_FAILED: the helper process for eth0 was killed');
  t.equal(await describeFailure(link.perform(['drop'])), await frozen);
  await link.close();
  t.equal(clock.pending, 0);
});

t.test('init rejects a virtual address that this machine or a neighbor already has', onOwnSystem, async (t) => {
  const context = createContext(t);
  t.strictSame(await virtualAddressProblems(settingsWith(address), context), []);
  t.match(await virtualAddressProblems(settingsWith('192.0.2.2'), context), ["this machine's own address on eth0"]);
  onNeighbor(`address add ${address}/24 dev peer0`);
  t.match(await virtualAddressProblems(settingsWith(address), { clock: systemClock, signal }), [
    `is in use by the machine with the hardware address ${neighborMac}`,
  ]);
});

t.test(
  'join rejects a machine that has the virtual address, and warns a server outside its subnet',
  onOwnSystem,
  async (t) => {
    const context = createContext(t);
    const check = (virtual: string, record = serverRecord) =>
      checkBesideVirtualAddress({ ...record, settings: settingsWith(virtual) }, context).then(context.said);
    t.match(await describeFailure(check('192.0.2.2')), /^PREFLIGHT_FAILED: 192.0.2.2 on eth0 is the cluster's virtual/);
    t.strictSame([await check(address), await check('203.0.113.1', workerRecord)], [[], []]);
    t.match(await check('203.0.113.1'), [/^warning: .*203.0.113.1, and will never hold it$/]);
  },
);

t.test(
  'a new cluster waits until its own API, and no rival, answers at the virtual address',
  onOwnSystem,
  async (t) => {
    const { context, answers } = await serveScriptedApi(t, { host: '0.0.0.0', port: 6443, names: ['192.0.2.3'] });
    const publish = (virtual: string) =>
      publishAddresses({ ...workerRecord, origin: 'init', backupId: 'b', settings: settingsWith(virtual) }, context);
    answers.set(leasePath, ownLease(neighborMac));
    await t.rejects(publish('192.0.2.3'), { message: `${neighborMac} answers for the virtual address 192.0.2.3` });
    answers.set(leasePath, ownLease());
    await t.rejects(publish('192.0.2.2'), { message: 'the API does not answer at the virtual address 192.0.2.2' });
    await publish('192.0.2.3');
    t.equal(context.said().at(-1), 'the API answers at the virtual address 192.0.2.3');
  },
);

t.test(
  'status reads the Lease on every machine, but tries the virtual address only on a server',
  onOwnSystem,
  async (t) => {
    const [api, clock] = [createMemoryServer().client(), createManualClock(Date.now())];
    const check = (triesKubeletPorts: boolean) =>
      checkVirtualAddress({ api, clock, signal, triesKubeletPorts } as never);
    await create(api, configMaps, { metadata: flotillaConfig, data: { virtualAddress: '192.0.2.3' } });
    t.match(await check(false), [
      { code: 'virtual-address', subject: 'cluster', cause: 'no server holds', remedy: 'supervisor.log' },
    ]);
    await api.resource(leases).create(ownLease());
    t.strictSame(await check(false), []);
    t.match(await check(true), [{ cause: /which one held last .*ECONNREFUSED/ }]);
    await serveScriptedApi(t, { host: '192.0.2.3', port: 6443 });
    t.strictSame(await check(true), []);
  },
);

t.test(
  "a repeated init neither changes the virtual address nor adopts it as the machine's own",
  onOwnSystem,
  async (t) => {
    const record = { ...serverRecord, interface: 'gone', settings: settingsWith('192.0.2.1') };
    const resume = (flags: object) => resumedRecord(record, { type: 'init', ...flags });
    t.match(await describeFailure(resume({ virtualIp: 'none' })), 'set up with --virtual-ip 192.0.2.1, not none');
    t.match(await describeFailure(resume({ address: '192.0.2.1' })), "192.0.2.1 is the cluster's virtual address");
    t.equal((await resume({ address: 'eth0' })).address, '192.0.2.2');
  },
);
