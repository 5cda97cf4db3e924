/** Tests how the Event recorder deduplicates, combines, rate limits and batches Events. */
import { setImmediate as yieldTurn } from 'node:timers/promises';
import { type ConfigMap, events } from '@flotilla/api';
import { type Transport, clientOver, createEventRecorder, createMemoryServer } from '@flotilla/api-client';
import { createManualClock, sleep } from '@flotilla/base';
import t from 'tap';
import { apiUnreachableError } from '../dist/transport/unreachable.js';

const about: ConfigMap = {
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name: 'a', namespace: 'default', uid: 'u1' },
};

function setUp() {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  const client = server.client();
  const recorder = createEventRecorder({ client, component: 'test', clock });
  const recorded = async () => (await client.resource(events).list()).items;
  return { clock, server, recorder, recorded };
}

t.test(
  'the Event recorder increments the count for a repeated event, and creates a new Event for a different message',
  async (t) => {
    const { recorder, recorded, clock } = setUp();
    const event = { type: 'Warning', reason: 'Failed', message: 'it failed' } as const;
    recorder.record(about, event);
    await recorder.flush();
    await clock.advance(60_000);
    recorder.record(about, event);
    recorder.record(about, { ...event, message: 'it failed again' });
    await recorder.flush();
    const [first, second, ...more] = [...(await recorded())].sort((a, b) => (b.count ?? 0) - (a.count ?? 0));
    t.match(first, {
      count: 2,
      reason: 'Failed',
      involvedObject: { kind: 'ConfigMap', name: 'a', uid: 'u1' },
      source: { component: 'test' },
    });
    t.ok((first?.lastTimestamp ?? '') > (first?.firstTimestamp ?? ''));
    t.match(second, { count: 1, message: 'it failed again' });
    t.same(more, []);
  },
);

t.test(
  'the Event recorder rate limits an object that has too many events, without affecting other objects',
  async (t) => {
    const { recorder, recorded, clock } = setUp();
    for (let i = 0; i < 100; i++) recorder.record(about, { type: 'Normal', reason: `Seen${i}`, message: 'm' });
    recorder.record(
      { ...about, metadata: { ...about.metadata, uid: 'u2' } },
      { type: 'Normal', reason: 'Seen', message: 'x' },
    );
    await recorder.flush();
    t.equal((await recorded()).length, 26);
    await clock.advance(300_000);
    recorder.record(about, { type: 'Normal', reason: 'Seen', message: 'later' });
    recorder.record(about, { type: 'Normal', reason: 'Seen', message: 'too soon' });
    await recorder.flush();
    t.equal((await recorded()).length, 27);
  },
);

t.test(
  'the Event recorder neither throws nor blocks its caller when the API server rejects writes or hangs',
  async (t) => {
    const { recorder, recorded, server } = setUp();
    server.intercept = () => Promise.reject(new Error('not today'));
    recorder.record(about, { type: 'Normal', reason: 'Seen', message: 'lost' });
    await recorder.flush();
    server.intercept = () => undefined;
    t.same(await recorded(), []);
    server.intercept = () => new Promise(() => undefined);
    for (let i = 0; i < 11_000; i++) {
      const uid = `u${i}`;
      recorder.record(
        { ...about, metadata: { ...about.metadata, uid } },
        { type: 'Normal', reason: 'Seen', message: 'm' },
      );
    }
    t.doesNotThrow(() => recorder.close());
  },
);

t.test(
  "the Event recorder still records a Normal event after the object's Warning events were rate limited",
  async (t) => {
    const { recorder, recorded } = setUp();
    for (let i = 0; i < 30; i++) recorder.record(about, { type: 'Warning', reason: 'FailedScheduling', message: 'no' });
    recorder.record(about, { type: 'Normal', reason: 'Scheduled', message: 'yes' });
    await recorder.flush();
    t.same((await recorded()).map(({ reason = '', count }) => `${reason} ${count}`).sort(), [
      'FailedScheduling 25',
      'Scheduled 1',
    ]);
  },
);

t.test(
  'the Event recorder combines similar events from the tenth distinct message on, as client-go does',
  async (t) => {
    const { recorder, recorded, clock } = setUp();
    const created = (i: number) => recorder.record(about, { type: 'Normal', reason: 'Created', message: `pod ${i}` });
    const shown = async () => (await recorded()).map(({ message, count }) => `${message} x${count}`).sort();
    for (let i = 1; i <= 30; i++) created(i);
    await recorder.flush();
    const first = Array.from({ length: 9 }, (_, i) => `pod ${i + 1} x1`);
    t.same(await shown(), ['(combined from similar events): pod 25 x16', ...first]);
    await clock.advance(300_000);
    created(31);
    await recorder.flush();
    t.same(await shown(), ['(combined from similar events): pod 31 x22', ...first], 'filtered events count');
    await clock.advance(600_001);
    created(32);
    await recorder.flush();
    t.ok((await shown()).includes('pod 32 x1'));
  },
);

t.test(
  "the Event recorder writes a burst of events in batches, and pauses between them in proportion to the server's latency",
  async (t) => {
    const { server, clock } = setUp();
    const sizes: number[] = [];
    const writeMany: Transport['writeMany'] = async (writes) => {
      sizes.push(writes.length);
      await sleep(clock, 100);
      return writes.map(({ body }) => ({ status: 'fulfilled', value: body }));
    };
    const client = clientOver({ ...server.client().transport, writeMany }, { fieldManager: 'test', fence: undefined });
    const recorder = createEventRecorder({ client, component: 'test', clock });
    for (let i = 0; i <= 1500; i++) {
      const metadata = { ...about.metadata, uid: `u${i}` };
      recorder.record({ ...about, metadata }, { type: 'Normal', reason: 'Seen', message: 'm' });
    }
    const pass = async (ms: number): Promise<void> => {
      for (let passed = 0; passed < ms; passed += 10) await clock.advance(10).then(() => yieldTurn());
    };
    const callsOfBatch = [32, 32, 32, 4];
    await pass(900);
    t.same(sizes, callsOfBatch);
    await pass(18_000);
    t.same(sizes, Array(15).fill(callsOfBatch).flat());
  },
);

t.test('the Event recorder drops no events under a sustained load of 2,000 events per second', async (t) => {
  const { server, clock, recorded } = setUp();
  let written = 0;
  const writeMany: Transport['writeMany'] = async (writes) => {
    await sleep(clock, 100);
    written += writes.length;
    return writes.map(({ body }) => ({ status: 'fulfilled', value: body }));
  };
  const client = clientOver({ ...server.client().transport, writeMany }, { fieldManager: 'test', fence: undefined });
  const recorder = createEventRecorder({ client, component: 'test', clock });
  // The load of 2,000 events per second is four times what the recorder could write if it sent one batch at a time,
  // even without pauses.
  const total = 14_000;
  for (let i = 1; i <= total; i++) {
    const metadata = { ...about.metadata, uid: `u${i}` };
    recorder.record({ ...about, metadata }, { type: 'Normal', reason: 'Seen', message: 'm' });
    if (i % 200 === 0) await clock.advance(100).then(() => yieldTurn());
  }
  const flushed = recorder.flush();
  for (let step = 0; step < 300; step++) await clock.advance(100).then(() => yieldTurn());
  await flushed;
  // A single write bypasses the fake `writeMany` and reaches the in-memory server, so the Events stored there are
  // counted too.
  t.equal(written + (await recorded()).length, total);
});

t.test('the event recorder retries a write that got no response, and does not store the Event twice', async (t) => {
  const { server, clock, recorded } = setUp();
  const { transport } = server.client();
  let isDown = true;
  // The first create reaches the server, but its response is lost.
  const create: Transport['create'] = async (...args) => {
    await transport.create(...args);
    throw apiUnreachableError('test', 'the connection was reset');
  };
  let patches = 0;
  const patch: Transport['patch'] = (...args) => {
    if (isDown) return Promise.reject(apiUnreachableError('test', 'the connection was refused'));
    patches++;
    return transport.patch(...args);
  };
  const client = clientOver({ ...transport, create, patch }, { fieldManager: 'test', fence: undefined });
  const recorder = createEventRecorder({ client, component: 'test', clock });
  const pass = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second++) await clock.advance(1000).then(() => yieldTurn());
  };
  recorder.record(about, { type: 'Normal', reason: 'Seen', message: 'm' });
  await pass(90);
  isDown = false;
  await pass(20);
  t.same([patches, (await recorded()).length], [1, 1]);
});

t.test('the Event recorder truncates a message that is longer than 4096 characters', async (t) => {
  const { recorder, recorded } = setUp();
  recorder.record(about, { type: 'Warning', reason: 'Failed', message: 'x'.repeat(1_000_000) });
  await recorder.flush();
  t.equal((await recorded())[0]?.message, `${'x'.repeat(4096)} ...`);
});
