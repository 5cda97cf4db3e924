/** Tests the queue in front of the thread that compares passwords. */
import { withMemoryCap } from '@flotilla/base/test/support/boundaries';
import t from 'tap';
import { Passwords } from '../../dist/auth/passwords.js';
import { connect, planCluster, startAll } from '../support/cluster.ts';
import { rejection } from '../support/credentials.ts';

const passwords = new Passwords(4);
// The thread doesn't keep the process alive.
const keepAlive = setInterval(() => undefined, 1_000);
t.teardown(() => passwords.close().finally(() => clearInterval(keepAlive)));
const call = { signal: new AbortController().signal, requestBytes: new Uint8Array(50) };
const hash = await passwords.hash('right', call);

t.test('400 logins at once are all answered, each with its own verdict', async (t) => {
  const tried = Array.from({ length: 400 }, (_, index) => (index % 4 === 0 ? 'right' : `wrong ${index}`));
  const verdicts = await Promise.all(tried.map((password) => passwords.fits(password, hash, call)));
  t.strictSame(
    verdicts,
    tried.map((password) => password === 'right'),
  );
});

t.test(
  '400 clients that log in over gRPC at once each get their verdict, and none is refused',
  withMemoryCap(async (t) => {
    const plan = await planCluster(1, { 'bcrypt-cost': 4 }, { onRamDisk: true });
    const stores = await startAll(plan);
    const [admin, ...clients] = Array.from({ length: 401 }, () => connect(plan.endpoints[0] ?? ''));
    t.teardown(async () => {
      for (const client of [admin, ...clients]) client?.close();
      await Promise.all(stores.map((store) => store.close()));
      await plan.clean();
    });
    await admin?.auth.UserAdd({ name: 'root', password: 'right' });
    await admin?.auth.UserGrantRole({ user: 'root', role: 'root' });
    await admin?.auth.AuthEnable({});
    // With every connection open beforehand, the logins arrive together.
    await Promise.all(clients.map(({ auth }) => rejection(auth.Authenticate({ name: 'nobody' }))));
    // Equal passwords share a comparison, so only different ones fill the queue.
    const tried = clients.map((_, index) => (index % 4 === 0 ? 'right' : `wrong ${index}`));
    const logins = clients.map(({ auth }, index) => auth.Authenticate({ name: 'root', password: tried[index] ?? '' }));
    const failed = '3 etcdserver: authentication failed, invalid user ID or password';
    t.strictSame(
      await Promise.all(logins.map(rejection)),
      tried.map((password) => (password === 'right' ? 'ok' : failed)),
    );
  }),
);

t.test('8,000 logins may wait, and those beyond the queue get an error that clients retry', async (t) => {
  const outcomes = await Promise.allSettled(Array.from({ length: 8_300 }, () => passwords.fits('right', hash, call)));
  t.ok(outcomes.slice(0, 8_000).every((outcome) => outcome.status === 'fulfilled' && outcome.value));
  t.match(outcomes.at(-1), { reason: { status: 14, message: 'there is no connection available' } });
  t.ok(await passwords.fits('right', hash, call), 'then there is room again');
});

t.test('a password is not compared once all its callers have given up', async (t) => {
  const gone = { ...call, signal: AbortSignal.abort() };
  const logins = [
    ['first', call],
    ['second', gone],
    ['right', gone],
    ['right', call],
  ] as const;
  const outcomes = await Promise.allSettled(logins.map(([password, by]) => passwords.fits(password, hash, by)));
  t.match(outcomes, [{ value: false }, { reason: { status: 1 } }, { value: true }, { value: true }]);
});
