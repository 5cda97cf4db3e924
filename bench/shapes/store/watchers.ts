/** The shapes of the Watch service. Each load ends when every watcher has received exactly its events. */
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '@flotilla/base/test/support/until';
import { etcdserverpb, kvService, watchService } from '@flotilla/wire';
import type { Teardown } from '#support/cluster.js';
import type { Dice } from '../dice.ts';
import type { Shape } from '../target.ts';
import { type Call, Client, inParallel } from './client.ts';
import { type WatchFields, draw, watchChoices } from './fields.ts';
import type { StoreSite } from './site.ts';
import { emptyState, keyAt, memoryLimitMiB, prefix, putKeys, readRevision, states } from './states.ts';

type CreateRequest = etcdserverpb.WatchCreateRequest.$Properties;

const { NOPUT, NODELETE } = etcdserverpb.WatchCreateRequest.FilterType;
const stallMs = 3000;

/** Watch streams, with counts of what they have received. */
class Watches {
  readonly counts = { created: 0, canceled: 0, events: 0 };
  readonly calls: readonly Call<typeof watchService.Watch>[];
  #error: string | undefined;
  #asked = 0;

  /** Opens the streams, with at most ten on a connection. */
  constructor(scope: Teardown, { endpoint }: StoreSite, streams: number) {
    const clients = Array.from({ length: Math.ceil(streams / 10) }, () => new Client(scope, endpoint));
    this.calls = Array.from({ length: streams }, (_, i) =>
      (clients[i % clients.length] as Client).open(watchService.Watch, (message) => {
        const { created, canceled, events } = etcdserverpb.WatchResponse.decode(message);
        if (created) this.counts.created++;
        if (canceled) this.counts.canceled++;
        this.counts.events += events.length;
      }),
    );
    for (const { ended } of this.calls) void ended.then(({ error }) => (this.#error ??= error));
  }

  /** Sends a request for each of `count` watchers, in batches, and waits for the responses. */
  async ask(
    count: number,
    counted: 'created' | 'canceled',
    request: (index: number) => etcdserverpb.WatchRequest.$Properties,
  ): Promise<void> {
    for (let i = 0; i < count; i++) {
      this.calls[i % this.calls.length]?.send(request(i));
      if (++this.#asked % 2000 === 0) await this.reach(counted, i + 1);
    }
    await this.reach(counted, count);
  }

  create(count: number, request: (index: number) => CreateRequest): Promise<void> {
    return this.ask(count, 'created', (i) => ({ create_request: { ...request(i), watch_id: i + 1 } }));
  }

  async reach(counted: keyof Watches['counts'], count: number): Promise<string> {
    await until(`${count} ${counted}`, () => {
      if (this.#error !== undefined) throw new Error(`a watch stream ended: ${this.#error}`);
      return this.counts[counted] >= count;
    });
    if (this.counts[counted] > count) throw new Error(`${this.counts[counted]} ${counted} instead of ${count}`);
    return `${count} ${counted}`;
  }

  /** Reads nothing while `write` runs, and for a while after it. */
  async stallDuring(write: () => Promise<unknown>): Promise<void> {
    for (const { stream } of this.calls) stream.pause();
    await write();
    await delay(stallMs);
    for (const { stream } of this.calls) stream.resume();
  }
}

/** The number of watchers grows, and the number of writes does not. */
export function manyWatchersShape(dice: Dice): Shape<StoreSite> {
  const watchers = 3000;
  // Each kind gives a watcher its keys, and says how many of the written keys all watchers together cover.
  const kinds: Readonly<Record<string, readonly [(index: number) => CreateRequest, (count: number) => number]>> = {
    'a key each': [(i) => ({ key: keyAt(i), range_end: null }), () => 2000],
    'a range each': [(i) => ({ key: keyAt(i), range_end: keyAt(i + 1) }), () => 2000],
    'the same key': [() => ({ key: keyAt(0), range_end: null }), (count) => count],
    'wide ranges that filter out all events': [
      (i) => ({ key: keyAt(0), range_end: keyAt(2000 + i), filters: [NOPUT, NODELETE] }),
      () => 0,
    ],
    'nested ranges': [(i) => ({ key: keyAt(1990), range_end: keyAt(2000 + i) }), (count) => 10 * count],
  };
  const [kind, [keysOf, coveredBy]] = dice.pick(Object.entries(kinds));
  const options = draw(dice, watchChoices);
  const streams = dice.pick([1, 30, 1000]);
  const load = dice.pick(['puts', 'one delete', 'their creation', 'their cancellation', 'requests for progress']);
  const keys = { count: 2000, valueBytes: 100, versions: 1 };
  return {
    state: emptyState,
    description: `${watchers} watchers of ${kind} on ${streams} streams, ${options.description}: ${load}`,
    spoilsState: true,
    isOneLargeWrite: load === 'one delete',
    memoryLimitMiB: (factor) =>
      memoryLimitMiB(keys, 1) + ((factor * watchers + streams) * 2000 + streams * 5000) / 2 ** 20,
    async prepare(site, factor, scope) {
      const count = watchers * factor;
      await putKeys(site, keys);
      const fields = options.build({ keyCount: keys.count, revision: await readRevision(site) });
      const watches = new Watches(scope, site, streams);
      const create = (): Promise<void> => watches.create(count, (i) => ({ ...fields, ...keysOf(i) }));
      if (load !== 'their creation') await create();
      const expected = (filter: typeof NOPUT | typeof NODELETE): number =>
        fields.filters?.includes(filter) === true ? 0 : coveredBy(count);
      const loads = {
        async puts() {
          await inParallel(keys.count, 20, (i) => site.client.count(kvService.Put, { key: keyAt(i) }));
          return await watches.reach('events', expected(NOPUT));
        },
        async 'one delete'() {
          await site.client.count(kvService.DeleteRange, prefix);
          return await watches.reach('events', expected(NODELETE));
        },
        'their creation': () => create().then(() => 'OK'),
        'their cancellation': () =>
          watches.ask(count, 'canceled', (i) => ({ cancel_request: { watch_id: i + 1 } })).then(() => 'OK'),
        async 'requests for progress'() {
          for (let i = 0; i < 2000; i++) watches.calls[i % streams]?.send({ progress_request: {} });
          await watches.ask(streams, 'canceled', (i) => ({ cancel_request: { watch_id: i + 1 } }));
          return 'OK';
        },
      };
      return loads[load];
    },
  };
}

/** The number of events grows, and the number of watchers does not. */
export function manyEventsShape(dice: Dice): Shape<StoreSite> {
  const state = dice.pick(states);
  const options = draw<WatchFields>(dice, { ...watchChoices, filters: {} }, 0.4);
  const load = dice.pick(['catch up on all history', 'get one delete of all keys', 'get a put of each key']);
  const isStalled = load !== 'catch up on all history' && dice.chance(0.5);
  const watchers = Math.min(
    dice.pick([1, 10, 100]),
    Math.floor(60e6 / state.count / state.versions / (state.valueBytes + 400)),
  );
  const keys = { ...state, versions: 1 };
  return {
    state,
    description: `${watchers} ${isStalled ? 'stalled ' : ''}watchers ${load}, ${options.description}`,
    spoilsState: load !== 'catch up on all history',
    isOneLargeWrite: load === 'get one delete of all keys',
    memoryLimitMiB: (factor) =>
      memoryLimitMiB(load === 'get a put of each key' ? { ...state, versions: state.versions + 1 } : state, factor),
    async prepare(site, factor, scope) {
      const keyCount = state.count * factor;
      const fields = options.build({ keyCount, revision: await readRevision(site) });
      const watches = new Watches(scope, site, watchers);
      if (load === 'catch up on all history') {
        return async () => {
          await watches.create(watchers, () => ({ ...fields, start_revision: 1 }));
          return await watches.reach('events', watchers * keyCount * state.versions);
        };
      }
      await watches.create(watchers, () => fields);
      const write = (): Promise<unknown> =>
        load === 'get a put of each key'
          ? putKeys(site, { ...keys, count: keyCount })
          : site.client.count(kvService.DeleteRange, prefix);
      return async () => {
        await (isStalled ? watches.stallDuring(write) : write());
        return await watches.reach('events', watchers * keyCount);
      };
    },
  };
}
