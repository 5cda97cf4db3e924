/** Tests the linearizability check of `flotilla chaos` on stores that are correct, unreliable or wrong. */
import { OperatingError, sleep } from '@flotilla/base';
import t from 'tap';
import { type Kv, startRegisterClients } from '../../dist/chaos/register-clients.js';
import { createFastClock } from '../support/clock.ts';
import { createMemoryKv } from '../support/register.ts';

const fail = (code: string) => () => Promise.reject(new OperatingError(code, ''));
const [unknown, rejected] = [fail('ETCD_UNKNOWN_OUTCOME'), fail('ETCD_NO_LEADER')];

const cases: readonly (readonly [string, string, (kv: Kv) => Partial<Kv>])[] = [
  ['works', 'linearizable', () => ({})],
  ['loses requests', 'linearizable', () => ({ put: unknown, txn: unknown })],
  ['loses responses', 'linearizable', (kv) => ({ put: (request) => kv.put(request).then(unknown) })],
  ['applies rejected writes', 'violated', (kv) => ({ put: (request) => kv.put(request).then(rejected) })],
  ['serves stale reads', 'violated', () => ({ range: (request) => createMemoryKv().range(request) })],
  ['drops acknowledged writes', 'violated', () => ({ put: (request) => createMemoryKv().put(request) })],
];
for (const [behavior, verdict, change] of cases) {
  t.test(`the verdict is "${verdict}" if one member ${behavior}`, async (t) => {
    const [clock, kv] = [createFastClock(), createMemoryKv()];
    const clients = startRegisterClients([kv, { ...kv, ...change(kv) }], 'uid', clock);
    await sleep(clock, 20_000);
    t.equal(clients.hasFailed(), verdict === 'violated', 'the history is checked while the clients run');
    t.equal((await clients.finish()).verdict, verdict);
  });
}

t.test('a history without any answer does not pass', async (t) => {
  const kv = { ...createMemoryKv(), range: rejected, put: rejected, txn: rejected };
  t.equal((await startRegisterClients([kv], 'uid', createFastClock()).finish()).verdict, 'undecided');
});
