import { ApiError, type ConfigMap, configMaps } from '@flotilla/api';
import { awaitCondition, createMemoryServer } from '@flotilla/api-client';
import { createManualClock } from '@flotilla/base';
import t from 'tap';

const configMap = (name: string, value: string): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, namespace: 'default' },
  data: { value },
});

function setUp() {
  const clock = createManualClock();
  const client = createMemoryServer({ clock }).client();
  return { clock, client, resource: client.resource(configMaps), scope: { clock, namespace: 'default', name: 'a' } };
}

t.test('awaitCondition sees an object appear, change and disappear without any time passing', async (t) => {
  const { clock, client, resource, scope } = setUp();
  const wait = (condition: (object: ConfigMap | undefined) => unknown) =>
    awaitCondition(client, configMaps, condition, scope);
  const ready = wait((object) => object?.data?.['value'] === 'ready' && object.metadata.name);
  await clock.advance(0);
  await resource.create(configMap('b', 'ready'));
  await resource.update({ ...(await resource.create(configMap('a', 'starting'))), data: { value: 'ready' } });
  t.equal(await ready, 'a');
  const gone = wait((object) => object === undefined);
  t.equal(await Promise.race([gone, clock.advance(0)]), undefined, 'an unlisted object does not count as deleted');
  await resource.delete({ namespace: 'default', name: 'a' });
  t.equal(await gone, true);
  t.equal(clock.pending, 0);
});

t.test("awaitCondition throws its signal's reason, its condition's error, and the server's refusal", async (t) => {
  const { client, scope } = setUp();
  const stop = new AbortController();
  const waiting = awaitCondition(client, configMaps, () => false, { ...scope, signal: stop.signal });
  stop.abort(new Error('interrupted'));
  await t.rejects(waiting, { message: 'interrupted' });
  const broken = () => {
    throw new Error('the pod has failed');
  };
  await t.rejects(awaitCondition(client, configMaps, broken, scope), { message: 'the pod has failed' });
  const forbidden = new ApiError({ code: 403, reason: 'Forbidden', message: 'no' });
  const refusing = { resource: (type: unknown) => ({ type, list: () => Promise.reject(forbidden) }) };
  await t.rejects(
    awaitCondition(refusing, configMaps, () => true, scope),
    { code: 403 },
  );
});

t.test('awaitCondition returns undefined at its time limit, and leaves no watch or timer', async (t) => {
  const { clock, client, scope } = setUp();
  const waiting = awaitCondition(client, configMaps, (object) => object, { ...scope, timeoutMs: 100 });
  await clock.advance(100);
  t.equal(await waiting, undefined);
  t.equal(clock.pending, 0);
});
