/** Tests how the supervisor notices, reports and records a change of the machine's address. `ip` is scripted. */
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { createSteppedClock } from '@flotilla/base/test/support/clocks';
import { writeMachineRecord } from '@flotilla/cluster';
import t, { type Test } from 'tap';
import { createAddressFollower } from '../../dist/supervisor/follow-address.js';
import { assignedAddresses } from '../../dist/system/addresses.js';
import { createContext, serverRecord, signal } from '../support/bench.ts';
import { scriptInterface, scriptPrograms } from '../support/scripted-programs.ts';

const waiting = 'waiting for an address on eth0, which had 192.0.2.1';

function createMachine(t: Test) {
  const [clock, stop] = [createSteppedClock(), new AbortController()];
  const context = { ...createContext(t), clock, signal: stop.signal };
  const host = { own: ['192.0.2.1/24'], elsewhere: [] as string[], queries: 0 };
  const link = (ifname: string, cidrs: readonly string[]) => ({
    ifname,
    addr_info: cidrs.map((cidr) => ({ local: cidr.split('/')[0], prefixlen: Number(cidr.split('/')[1]) })),
  });
  writeMachineRecord(context.state, serverRecord);
  scriptInterface(t, () => host.own);
  scriptPrograms(t, ({ stdout, exit }) => {
    host.queries++;
    stdout.write(JSON.stringify([link('eth1', host.elsewhere), link('eth0', host.own)]));
    exit();
  });
  const readHistory = (): unknown => JSON.parse(readFileSync(context.state.addresses, 'utf8'));
  return { ...context, host, stop, readHistory, follower: createAddressFollower(context) };
}

t.test('assignedAddresses tells leased addresses and links without ARP from others', async (t) => {
  const links = [
    { ifname: 'eth0', flags: ['BROADCAST'], addr_info: [{ local: '10.0.0.1', prefixlen: 24, dynamic: true }, {}] },
    { ifname: 'dummy0', flags: ['BROADCAST', 'NOARP'], addr_info: [{ local: '10.0.1.1' }] },
    { addr_info: [{ local: '10.0.2.1' }] },
    {},
  ];
  scriptPrograms(t, ({ args, stdout, exit }) => {
    t.equal(args.slice(-6).join(' '), '-json -4 address show scope global');
    stdout.write(JSON.stringify(links));
    exit();
  });
  t.strictSame(await assignedAddresses(), [
    { address: '10.0.0.1', interface: 'eth0', prefixLength: 24, isDynamic: true, hasArp: true },
    { address: '10.0.1.1', interface: 'dummy0', prefixLength: 32, isDynamic: false, hasArp: false },
    { address: '10.0.2.1', interface: '', prefixLength: 32, isDynamic: false, hasArp: false },
  ]);
});

t.test('a machine adopts a new static address after 15 s, and records the one that it had', async (t) => {
  const { follower, host, clock, said, readHistory } = createMachine(t);
  t.strictSame([await follower.awaitAddress(), said()], [serverRecord, []]);
  host.own = ['192.0.2.5/24'];
  const moving = follower.awaitAddress();
  while (clock.monotonicMs() < 16_000) await clock.wake();
  t.strictSame(await moving, { ...serverRecord, address: '192.0.2.5', initialCluster: 'one=https://192.0.2.5:2380' });
  t.strictSame(said(), [waiting, "this machine's address has changed from 192.0.2.1 to 192.0.2.5"]);
  const former = { address: '192.0.2.1', prefixLength: 24 };
  t.strictSame(readHistory(), { address: '192.0.2.5', prefixLength: 24, companions: [], former });
});

t.test('a waiting machine names a floating address only if it is on its own interface', async (t) => {
  const { follower, host, clock, said, stop } = createMachine(t);
  Object.assign(host, { own: [], elsewhere: ['198.51.100.1/32'] });
  const awaiting = follower.awaitAddress();
  t.strictSame([await clock.asleep(), said()], [2_000, [waiting]]);
  host.own = ['192.0.2.8/24', '192.0.2.9/32'];
  await clock.step();
  t.strictSame(said(), [
    `${waiting}. 192.0.2.9 may be a floating address: if it is this machine's own, run \`flotilla init\` again with --address 192.0.2.9`,
  ]);
  stop.abort();
  t.equal(await awaiting, undefined);
});

t.test('the address history is written only if it changes, and a failed write is only reported', async (t) => {
  const { follower, host, state, said } = createMachine(t);
  await follower.awaitAddress();
  rmSync(state.addresses);
  await follower.awaitAddress();
  t.notOk(existsSync(state.addresses));
  mkdirSync(state.addresses);
  host.own.push('192.0.2.2/24');
  t.strictSame(await follower.awaitAddress(), serverRecord);
  t.match(said().join('\n'), /^failed to write .*addresses\.json: E[^\n]*$/);
});

t.test('the address history is discarded if the machine was given another address by hand', async (t) => {
  const { follower, host, state, readHistory } = createMachine(t);
  host.own.push('192.0.2.2/24');
  await follower.awaitAddress();
  host.own = ['192.0.2.7/25'];
  writeMachineRecord(state, { ...serverRecord, address: '192.0.2.7' });
  await follower.awaitAddress();
  t.strictSame(readHistory(), { address: '192.0.2.7', prefixLength: 25, companions: [] });
});

t.test("untilChanged runs `ip` only after an address outside the pods' range has changed", async (t) => {
  const { follower, host, clock } = createMachine(t);
  const changed = follower.untilChanged(serverRecord, signal);
  await clock.asleep();
  const queriesAfter = async (...added: readonly string[]): Promise<number> => {
    host.own.push(...added);
    await clock.step();
    return host.queries;
  };
  t.strictSame(
    [await queriesAfter(), await queriesAfter('10.244.0.1/32'), await queriesAfter('10.0.0.1/8')],
    [1, 1, 2],
  );
  host.own = ['192.0.2.5/24'];
  for (let checks = 0; checks < 9; checks++) await clock.wake();
  await changed;
});
