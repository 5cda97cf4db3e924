/** Tests what a pull does about a registry's rate limit, its expiring tokens and its redirects. */
import t, { type Test } from 'tap';
import { type Clock, createManualClock } from '@flotilla/base';
import { describeFailure } from '@flotilla/base/test/support/bench';
import { openImageLibrary } from '@flotilla/oci';
import { createImage, createIndex, openLibrary, signal } from '../support/library.ts';
import { type Habits, credential, startMockRegistry } from '../support/mock-registry.ts';

const image = await createImage({ layers: [[{ name: 'file', text: 'text' }]] });

async function openBench(t: Test, habits: Habits, clock: Clock = createManualClock()) {
  const registry = await startMockRegistry(t, habits, clock);
  registry.publish('app:1', [createIndex(image.manifest), ...image.blobs]);
  const { library, directory } = openLibrary(t, { clock });
  const pull = (auth?: object) => library.pull(`${registry.host}/app:1`, { auth, signal });
  return { registry, pull, directory };
}

t.test('a stored image costs no counted request, also after a restart and when the limit is used up', async (t) => {
  const { registry, pull, directory } = await openBench(t, { auth: 'bearer' });
  await pull();
  t.equal(registry.counted(), 2);
  registry.habits.outage = 'rate limit';
  const restarted = openImageLibrary({ directory, env: {}, clock: createManualClock() });
  t.teardown(() => restarted.close());
  t.equal(await restarted.pull(`${registry.host}/app:1`, { signal }), image.id);
  t.equal(registry.counted(), 2);
});

t.test(
  'a registry that only names the digest of a stored image from another registry does not get that image',
  async (t) => {
    const { pull, directory } = await openBench(t, {});
    await pull();
    const liar = await startMockRegistry(t, { outage: 'rate limit' });
    liar.publish('app:1', [createIndex(image.manifest)]);
    const library = openImageLibrary({ directory, env: {}, clock: createManualClock() });
    t.teardown(() => library.close());
    await t.rejects(library.pull(`${liar.host}/app:1`, { signal }), { message: /too many requests/ });
  },
);

t.test('after a long Retry-After, no manifest is requested until it has passed', async (t) => {
  const clock = createManualClock();
  const { registry, pull } = await openBench(t, { outage: 'rate limit' }, clock);
  t.match(await describeFailure(pull()), /too many requests.*pull rate limit.*asks to wait 3600 s$/);
  await clock.advance(3_000_000);
  t.match(await describeFailure(pull()), /asks to wait 600 s$/);
  t.equal(registry.counted(), 1);
  registry.habits.outage = undefined;
  await clock.advance(600_000);
  t.equal(await pull(), image.id);
});

t.test('a token is replaced before it expires, and also if the registry refuses it early with 400', async (t) => {
  const clock = createManualClock();
  const { registry, pull } = await openBench(t, { auth: 'one scope' }, clock);
  const listStatuses = async () => {
    registry.log.length = 0;
    await pull();
    return registry.log.map(({ kind, status }) => `${kind} ${status}`);
  };
  await pull();
  await clock.advance(40_000);
  t.strictSame(await listStatuses(), ['manifests 200']);
  await clock.advance(15_000);
  t.strictSame(await listStatuses(), ['token 200', 'manifests 200']);
  registry.tokens.clear();
  t.strictSame(await listStatuses(), ['manifests 400', 'token 200', 'manifests 200']);
});

t.test(
  'a credential goes neither to a registry behind a redirect, nor to where a token server redirects',
  async (t) => {
    for (const habits of [{ front: 'redirect', auth: 'bearer' }, { auth: 'moved token server' }] as const) {
      const { registry, pull } = await openBench(t, habits);
      for (const auth of [credential, { identity_token: credential.password }]) t.equal(await pull(auth), image.id);
      t.strictSame(registry.leaks, []);
    }
  },
);
