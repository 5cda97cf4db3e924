/** Tests the queue in front of the thread that compares passwords. */
import t from 'tap';
import { Passwords } from '../../dist/auth/passwords.js';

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
