/**
 * Conformance tests for `Watch.Watch`: creating and canceling watches, event order, catching up on history, filters and
 * progress notifications.
 */
import { until } from '@flotilla/base/test/support/until';
import { etcdserverpb, fromId } from '@flotilla/wire';
import { type Client, type Stream, bytes, number, openStream, text, watchText } from './support/client.ts';
import { type Setting, conformance, refusal } from './support/rules.ts';

type WatchStream = Stream<etcdserverpb.WatchRequest.$Properties, etcdserverpb.WatchResponse>;
type Create = etcdserverpb.WatchCreateRequest.$Properties;

const { NOPUT, NODELETE } = etcdserverpb.WatchCreateRequest.FilterType;
const zero = bytes('\0');

/** Opens a watch stream, which is closed when the test ends. */
function openWatch({ t }: Pick<Setting, 't'>, client: Client): WatchStream {
  const stream: WatchStream = openStream(client.watch.Watch);
  t.teardown(() => stream.close());
  return stream;
}

async function create(stream: WatchStream, request: Create): Promise<etcdserverpb.WatchResponse> {
  stream.ask({ create_request: request });
  return await stream.next();
}

/** Reads and returns responses from a watch stream until they contain `count` events in total. */
async function events(stream: WatchStream, count: number): Promise<etcdserverpb.WatchResponse[]> {
  const found: etcdserverpb.WatchResponse[] = [];
  for (let seen = 0; seen < count; seen += found.at(-1)?.events.length ?? 0) found.push(await stream.next());
  return found;
}

const keysOf = (responses: readonly etcdserverpb.WatchResponse[]): string =>
  responses.flatMap((response) => response.events.map(({ kv }) => text(kv?.key).slice(5))).join('');

conformance(
  'Watch',
  ({ rule }) => {
    rule(
      'Watch assigns watch ids starting from 0, and the created response carries the current revision',
      async (setting) => {
        const { t, client, key } = setting;
        const { header } = await client.kv.Put({ key: key('a') });
        const stream = openWatch(setting, client);
        for (const id of [0, 1, 2]) {
          const created = await create(stream, { key: key('a') });
          t.equal(watchText(created), `#${id} created`);
          t.equal(number(created.header?.revision), number(header?.revision));
          t.ok(number(created.header?.raft_term) > 0);
        }
      },
    );

    rule('Watch uses a watch id that the client chooses, and rejects an id that is already in use', async (setting) => {
      const { t, client, key } = setting;
      const stream = openWatch(setting, client);
      t.equal(watchText(await create(stream, { key: key('a'), watch_id: 7 })), '#7 created');
      t.equal(
        watchText(await create(stream, { key: key('a'), watch_id: 7 })),
        '#-1 created canceled mvcc: duplicate watch ID provided on the WatchStream',
      );
      t.equal(watchText(await create(stream, { key: key('a') })), '#0 created');
      t.equal(watchText(await create(stream, { key: key('a'), watch_id: -1 })), '#-1 created');
      t.equal(watchText(await create(stream, { key: key('a'), watch_id: 1 })), '#1 created');
      t.equal(watchText(await create(stream, { key: key('a') })), '#2 created', 'what is taken is passed over');
    });

    rule('Watch rejects a key range whose range_end is at or before its key', async (setting) => {
      const { t, client, key } = setting;
      const stream = openWatch(setting, client);
      for (const range_end of [key('b'), key('a')]) {
        const answer = await create(stream, { key: key('b'), range_end });
        t.match(watchText(answer), /^#-1 created canceled/);
      }
    });

    rule(
      'Watch gives "watcher range is empty" as the reason for rejecting an empty key range',
      { since: '3.5' },
      async (setting) => {
        const { t, client, key } = setting;
        const answer = await create(openWatch(setting, client), { key: key('b'), range_end: key('a') });
        t.equal(answer.cancel_reason, 'mvcc: watcher range is empty');
      },
    );

    rule('a watch with an empty key and a range_end of one zero byte covers all keys', async (setting) => {
      const { t, client, key } = setting;
      const stream = openWatch(setting, client);
      t.equal(watchText(await create(stream, { range_end: zero })), '#0 created');
      await client.kv.Put({ key: key('a') });
      t.equal(keysOf(await events(stream, 1)), 'a');
    });

    rule('Watch rejects a negative start revision as compacted', { since: '3.6' }, async (setting) => {
      const { t, client, key } = setting;
      const answer = await create(openWatch(setting, client), { key: key('a'), start_revision: -1 });
      t.equal(watchText(answer), '#-1 created canceled etcdserver: mvcc: required revision has been compacted');
    });

    rule('a watch with start revision 0 receives only the changes after its creation', async (setting) => {
      const { t, client, key, end } = setting;
      const { header } = await client.kv.Put({ key: key('a'), value: bytes('0') });
      const base = number(header?.revision);
      const stream = openWatch(setting, client);
      await create(stream, { key: key(), range_end: end });
      await client.kv.Put({ key: key('a'), value: bytes('1') });
      await client.kv.DeleteRange({ key: key('a') });
      const answers = await events(stream, 2);
      const prefix = text(key());
      t.equal(
        answers.map((answer) => watchText(answer, base).replace('#0 ', '')).join(' '),
        `+${prefix}a=1 0/1/2 -${prefix}a= 0/2/0`,
      );
      t.equal(number(answers.at(-1)?.header?.revision), base + 2);
    });

    rule("a watch's delete event carries only the key and its mod_revision", async (setting) => {
      const { t, client, key } = setting;
      const stream = openWatch(setting, client);
      await create(stream, { key: key('a') });
      await client.kv.Put({ key: key('a'), value: bytes('v') });
      const { header } = await client.kv.DeleteRange({ key: key('a') });
      const [event] = (await events(stream, 2)).flatMap((answer) => answer.events).slice(-1);
      t.equal(event?.type, 1);
      t.strictSame(
        [number(event?.kv?.create_revision), number(event?.kv?.mod_revision), number(event?.kv?.version)],
        [0, number(header?.revision), 0],
      );
      t.strictSame([text(event?.kv?.value), number(event?.kv?.lease)], ['', 0]);
      t.notOk(event?.prev_kv);
    });

    rule(
      'a watch with a past start revision replays the history in order of revision, and of operation within a revision',
      async (setting) => {
        const { t, client, key, end } = setting;
        const { header } = await client.kv.Put({ key: key('a') });
        const put = (name: string): etcdserverpb.RequestOp.$Properties => ({ request_put: { key: key(name) } });
        await client.kv.Txn({ success: [put('c'), put('b')] });
        await client.kv.Put({ key: key('x') });
        await client.kv.DeleteRange({ key: key('b'), range_end: key('d') });
        const stream = openWatch(setting, client);
        t.equal(
          watchText(await create(stream, { key: key(), range_end: end, start_revision: header?.revision ?? 0 })),
          '#0 created',
        );
        const answers = await events(stream, 6);
        t.equal(keysOf(answers), 'acbxbc');
        t.ok(number(answers.at(-1)?.header?.revision) >= number(header?.revision) + 3);
      },
    );

    rule('a watch never splits the events of one revision across two responses', async (setting) => {
      const { t, client, key, end } = setting;
      const stream = openWatch(setting, client);
      const { header } = await create(stream, { key: key(), range_end: end });
      const put = (name: string): etcdserverpb.RequestOp.$Properties => ({ request_put: { key: key(name) } });
      for (let i = 0; i < 20; i++) await client.kv.Txn({ success: [put('a'), put('b'), put('c')] });
      const last = number(header?.revision) + 20;
      for (let seen = 0; seen < last;) {
        const answer = await stream.next();
        const revisions = answer.events.map(({ kv }) => number(kv?.mod_revision));
        for (const revision of new Set(revisions)) t.equal(revisions.filter((one) => one === revision).length, 3);
        t.ok(Math.min(...revisions) > seen, 'later than the answer before');
        seen = Math.max(...revisions);
      }
    });

    rule(
      'a watch with prev_kv returns the previous version in historical events, and none for a new key',
      async (setting) => {
        const { t, client, key, end } = setting;
        const { header } = await client.kv.Put({ key: key('a'), value: bytes('1') });
        const base = number(header?.revision) - 1;
        await client.kv.Put({ key: key('a'), value: bytes('2') });
        await client.kv.DeleteRange({ key: key('a') });
        const stream = openWatch(setting, client);
        await create(stream, { key: key(), range_end: end, prev_kv: true, start_revision: base + 1 });
        const found = (await events(stream, 3)).flatMap((answer) => answer.events);
        t.strictSame(
          found.map(({ prev_kv }) =>
            prev_kv ? `${text(prev_kv.value)}@${number(prev_kv.mod_revision) - base}` : 'none',
          ),
          ['none', '1@1', '2@2'],
        );
      },
    );

    rule('a watch with prev_kv returns the previous version in live events', async (setting) => {
      const { t, client, key } = setting;
      await client.kv.Put({ key: key('a'), value: bytes('1') });
      const stream = openWatch(setting, client);
      await create(stream, { key: key('a'), prev_kv: true });
      await client.kv.Put({ key: key('a'), value: bytes('2') });
      await client.kv.DeleteRange({ key: key('a') });
      const found = (await events(stream, 2)).flatMap((answer) => answer.events);
      t.strictSame(
        found.map(({ prev_kv }) => text(prev_kv?.value)),
        ['1', '2'],
      );
    });

    rule('a watch omits prev_kv if the previous version has been compacted', async (setting) => {
      const { t, client, key } = setting;
      await client.kv.Put({ key: key('a'), value: bytes('1') });
      const { header } = await client.kv.Put({ key: key('a'), value: bytes('2') });
      await client.kv.Compact({ revision: header?.revision ?? 0, physical: true });
      const stream = openWatch(setting, client);
      await create(stream, { key: key('a'), prev_kv: true, start_revision: header?.revision ?? 0 });
      const [event] = (await events(stream, 1)).flatMap((answer) => answer.events);
      t.equal(text(event?.kv?.value), '2');
      t.notOk(event?.prev_kv);
    });

    rule(
      'a watch that starts below the compact revision is created, and then canceled with that compact revision',
      async (setting) => {
        const { t, client, key } = setting;
        await client.kv.Put({ key: key('a') });
        const { header } = await client.kv.Put({ key: key('a') });
        const revision = number(header?.revision);
        await client.kv.Compact({ revision });
        const stream = openWatch(setting, client);
        t.equal(watchText(await create(stream, { key: key('a'), start_revision: revision - 1 })), '#0 created');
        const canceled = await stream.next();
        t.equal(watchText(canceled, revision), '#0 canceled compacted 0');
        t.equal(number(canceled.header?.revision), 0);
        await create(stream, { key: key('a'), start_revision: revision });
        t.equal(number((await stream.next()).events[0]?.kv?.mod_revision), revision, 'that revision itself is fine');
      },
    );

    rule(
      'a watch that starts at the compact revision still receives a delete at that revision',
      { since: '3.6' },
      async (setting) => {
        const { t, client, key } = setting;
        await client.kv.Put({ key: key('a') });
        const { header } = await client.kv.DeleteRange({ key: key('a') });
        await client.kv.Put({ key: key('b') });
        await client.kv.Compact({ revision: header?.revision ?? 0, physical: true });
        const stream = openWatch(setting, client);
        await create(stream, { key: key('a'), start_revision: header?.revision ?? 0 });
        t.equal(watchText(await stream.next(), number(header?.revision)), `#0 -${text(key('a'))}= 0/0/0`);
      },
    );

    rule("a watch's NOPUT and NODELETE filters drop put and delete events", async (setting) => {
      const { t, client, key, end } = setting;
      const { header } = await client.kv.Put({ key: key('a') });
      await client.kv.DeleteRange({ key: key('a') });
      await client.kv.Put({ key: key('b') });
      await client.kv.DeleteRange({ key: key('b') });
      const from = header?.revision ?? 0;
      for (const [filters, kinds] of [
        [[NOPUT], [1, 1]],
        [[NODELETE], [0, 0]],
      ] as const) {
        const stream = openWatch(setting, client);
        await create(stream, { key: key(), range_end: end, start_revision: from, filters: [...filters] });
        const found = (await events(stream, 2)).flatMap((answer) => answer.events);
        t.strictSame(
          found.map(({ type }) => type),
          kinds,
        );
      }
      const both = openWatch(setting, client);
      await create(both, { key: key(), range_end: end, start_revision: from, filters: [NOPUT, NODELETE] });
      const live = await create(both, { key: key('z') });
      t.equal(watchText(live), '#1 created', 'an empty batch sends nothing');
    });

    rule('Watch confirms the cancellation of a watch, and sends no further events for it', async (setting) => {
      const { t, client, key } = setting;
      const stream = openWatch(setting, client);
      await create(stream, { key: key('a') });
      await create(stream, { key: key('a') });
      const { header } = await client.kv.Put({ key: key('other') });
      stream.ask({ cancel_request: { watch_id: 0 } });
      const canceled = await stream.next();
      t.equal(watchText(canceled), '#0 canceled');
      t.equal(number(canceled.header?.revision), number(header?.revision));
      await client.kv.Put({ key: key('a') });
      t.match(watchText(await stream.next()), /^#1 \+/);
    });

    rule('Watch sends no response to the cancellation of an unknown watch id', async (setting) => {
      const { t, client, key } = setting;
      const stream = openWatch(setting, client);
      stream.ask({ cancel_request: { watch_id: 99 } });
      t.equal(watchText(await create(stream, { key: key('a') })), '#0 created');
    });

    rule('Watch ignores an empty request', async (setting) => {
      const { t, client, key } = setting;
      const stream = openWatch(setting, client);
      stream.ask({});
      t.equal(watchText(await create(stream, { key: key('a') })), '#0 created');
    });

    rule('a watch with a future start revision receives only the events from that revision onward', async (setting) => {
      const { t, client, key } = setting;
      const { header } = await client.kv.Put({ key: key('a') });
      const revision = number(header?.revision);
      const stream = openWatch(setting, client);
      t.equal(watchText(await create(stream, { key: key('a'), start_revision: revision + 3 })), '#0 created');
      for (let i = 0; i < 4; i++) await client.kv.Put({ key: key('a') });
      const found = (await events(stream, 2)).flatMap((answer) => answer.events);
      t.strictSame(
        found.map(({ kv }) => number(kv?.mod_revision) - revision),
        [3, 4],
      );
    });

    rule('Watch answers a progress request with watch id -1 and the current revision', async (setting) => {
      const { t, client, key } = setting;
      const stream = openWatch(setting, client);
      await create(stream, { key: key('a') });
      const { header } = await client.kv.Put({ key: key('other') });
      await until(async () => {
        stream.ask({ progress_request: {} });
        const progress = await stream.next();
        t.equal(watchText(progress), '#-1');
        return number(progress.header?.revision) === number(header?.revision);
      });
    });

    rule('Watch ignores a progress request on a stream that has no watches', { since: '3.6' }, async (setting) => {
      const { t, client, key } = setting;
      const stream = openWatch(setting, client);
      stream.ask({ progress_request: {} });
      t.equal(watchText(await create(stream, { key: key('a') })), '#0 created');
    });

    rule(
      'Watch ignores a progress request while a watch on the stream has a future start revision',
      { since: '3.6' },
      async (setting) => {
        const { t, client, key } = setting;
        const { header } = await client.kv.Put({ key: key('a') });
        const stream = openWatch(setting, client);
        await create(stream, { key: key('a'), start_revision: number(header?.revision) + 2 });
        stream.ask({ progress_request: {} });
        t.equal(watchText(await create(stream, { key: key('b') })), '#1 created');
      },
    );

    // This test needs etcd 3.6, because 3.4 has no flag to shorten the ten-minute notification interval, and 3.5 has
    // only an experimental one.
    rule(
      'a watch with progress_notify receives periodic responses with its watch id and no events',
      { since: '3.6' },
      async (setting) => {
        const { t, client, key } = setting;
        const stream = openWatch(setting, client);
        await create(stream, { key: key('a'), progress_notify: true, watch_id: 5 });
        const progress = await stream.next();
        t.equal(watchText(progress), '#5');
        t.ok(number(progress.header?.revision) > 0);
      },
    );

    rule(
      'Watch splits an oversized response into fragments only if the watch requests fragmentation',
      async (setting) => {
        const { t, client, key, end } = setting;
        const value = new Uint8Array(700 * 1024);
        for (const name of ['a', 'b', 'c', 'd', 'e']) await client.kv.Put({ key: key(name), value });
        const { header } = await client.kv.DeleteRange({ key: key(), range_end: end });
        const start_revision = header?.revision ?? 0;
        const request = { key: key(), range_end: end, start_revision, prev_kv: true };
        const stream = openWatch(setting, client);
        await create(stream, { ...request, fragment: true });
        const answers = await events(stream, 5);
        t.equal(keysOf(answers), 'abcde');
        t.ok(answers.length > 1, 'several answers');
        t.strictSame(
          answers.map(({ fragment }) => fragment),
          answers.map((_, i) => i < answers.length - 1),
        );
        const whole = openWatch(setting, client);
        await create(whole, request);
        t.equal(keysOf([await whole.next()]), 'abcde', 'one answer unless asked for');
      },
    );

    rule(
      'a watch receives the keys of a revoked lease as delete events of one revision, sorted by key',
      async (setting) => {
        const { t, client, key, end } = setting;
        const { ID } = await client.lease.LeaseGrant({ TTL: 600 });
        for (const name of ['b', 'c', 'a']) await client.kv.Put({ key: key(name), lease: ID });
        const stream = openWatch(setting, client);
        await create(stream, { key: key(), range_end: end });
        const { header } = await client.lease.LeaseRevoke({ ID });
        const answers = await events(stream, 3);
        t.equal(keysOf(answers), 'abc');
        t.strictSame(
          answers.flatMap((answer) => answer.events.map(({ kv }) => number(kv?.mod_revision))),
          [1, 1, 1].map(() => number(header?.revision)),
        );
      },
    );

    rule(
      'a watch receives a DeleteRange of several keys as delete events of one revision, sorted by key',
      async (setting) => {
        const { t, client, key, end } = setting;
        for (const name of ['b', 'c', 'a']) await client.kv.Put({ key: key(name) });
        const stream = openWatch(setting, client);
        await create(stream, { key: key(), range_end: end });
        const { header } = await client.kv.DeleteRange({ key: key(), range_end: end });
        const answers = await events(stream, 3);
        t.equal(keysOf(answers), 'abc');
        t.strictSame(
          answers.flatMap((answer) => answer.events.map(({ kv }) => number(kv?.mod_revision))),
          [1, 1, 1].map(() => number(header?.revision)),
        );
      },
    );

    rule('a watch keeps receiving events after the client half-closes its stream', async (setting) => {
      const { t, client, key } = setting;
      const stream: WatchStream = openStream(client.watch.Watch);
      t.teardown(() => stream.close());
      await create(stream, { key: key('a') });
      stream.end();
      await client.kv.Put({ key: key('a') });
      t.match(watchText(await stream.next()), /^#0 \+/);
    });

    rule('a watch on any member receives every change in order', { cluster: true }, async (setting) => {
      const { t, clients, key, end } = setting;
      const streams = clients.map((client) => openWatch(setting, client));
      for (const stream of streams) await create(stream, { key: key(), range_end: end });
      for (let i = 0; i < 9; i++) await clients[i % clients.length]?.kv.Put({ key: key(String(i)) });
      for (const stream of streams) t.equal(keysOf(await events(stream, 9)), '012345678');
    });

    rule(
      'watches and puts with the hasleader metadata work normally while the cluster has a leader',
      async (setting) => {
        const { t, client, key } = setting;
        const metadata = { hasleader: 'true' };
        const stream: WatchStream = openStream(client.watch.Watch, { metadata });
        t.teardown(() => stream.close());
        t.equal(watchText(await create(stream, { key: key('a') })), '#0 created');
        t.equal(await refusal(client.kv.Put({ key: key('a') }, { metadata })), 'answered');
        t.match(watchText(await stream.next()), /^#0 \+/);
        t.equal(
          await refusal(client.kv.Put({ key: key('a'), lease: fromId(9n) }, { metadata })),
          '5 etcdserver: requested lease not found',
        );
      },
    );
  },
  { since: { '3.6': { 'watch-progress-notify-interval': '100ms' } } },
);
