/** Shapes that read a collection that grows with the factor: lists, and the initial events of watches. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Dice } from '../dice.ts';
import type { Shape } from '../target.ts';
import { Answers, type Stored, inParallel, openClient } from './client.ts';
import { type Collection, asUser, collections, memoryLimitWith, pathOf, pods, stateWith } from './collections.ts';
import {
  type Query,
  describeQuery,
  describeReading,
  pickReading,
  pickSelectors,
  readEvents,
  readingCall,
} from './reading.ts';
import type { ApiSite } from './site.ts';

interface Page extends Stored {
  readonly metadata: Stored['metadata'] & { readonly continue?: string };
  readonly items: readonly unknown[];
}

/** The time for which clients that don't read keep their responses open. */
export const stallMs = 1000;

const pickReaders = (dice: Dice) =>
  dice.pick([
    ...Array.from({ length: 5 }, () => ({ count: 1, isStalled: false, words: 'once' })),
    { count: 4, isStalled: false, words: 'by 4 users' },
    { count: 30, isStalled: true, words: "by 30 users who don't read" },
  ]);

const on = (collection: Collection): Pick<Shape<ApiSite>, 'state' | 'memoryLimitMiB'> => ({
  state: stateWith(collection),
  memoryLimitMiB: (factor) => memoryLimitWith(collection, factor),
});

function readPage({ admin }: ApiSite, collection: Collection, namespace: string, query: Query): Promise<Page> {
  const search = Object.entries(query).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
  return admin.json('GET', `${pathOf(collection, namespace)}?${search.join('&')}`);
}

export function listShape(dice: Dice): Shape<ApiSite> {
  const collection = dice.pick([pods, ...collections]);
  const reading = pickReading(dice, collection, 'list');
  const namespace = dice.pick(['default', '']);
  const from = dice.pick(['the newest state', 'any state', 'NotOlderThan', 'Exact', 'a continue token']);
  const limit = dice.pick([0, 0, 0, 1, 500, 1_000_000]);
  const options = { ...pickSelectors(dice, collection), ...(limit > 0 && { limit }) };
  const readers = pickReaders(dice);
  return {
    ...on(collection),
    description: `list ${describeReading(reading)}, from ${from}${describeQuery(options)}, ${readers.words}`,
    async prepare(site, _factor, scope) {
      const { resourceVersion, continue: token = '' } = (await readPage(site, collection, namespace, { limit: 1 }))
        .metadata;
      const start = {
        'the newest state': {},
        'any state': { resourceVersion: '0' },
        NotOlderThan: { resourceVersion, resourceVersionMatch: from },
        Exact: { resourceVersion, resourceVersionMatch: from },
        'a continue token': { continue: token },
      }[from];
      const client = openClient(scope, site.options, reading.protocol);
      return async () => {
        const answers = new Answers();
        await inParallel(readers.count, Infinity, async (user) => {
          const query = { ...options, ...start };
          const response = await client.open(
            readingCall(reading, { side: site.side, namespace, query, headers: asUser(user) }),
          );
          if (!readers.isStalled) return answers.read(response);
          await answers.note(response);
          await delay(stallMs);
          response.body.destroy();
        });
        return answers.toString();
      };
    },
  };
}

export function initialEventsShape(dice: Dice): Shape<ApiSite> {
  const collection = dice.pick([pods, ...collections]);
  const reading = pickReading(dice, collection, 'watch');
  const namespace = dice.pick(['default', '']);
  const selectors = pickSelectors(dice, collection);
  const start = dice.pick<Query>([
    { timeoutSeconds: 600 },
    { resourceVersion: '0' },
    { sendInitialEvents: true, resourceVersionMatch: 'NotOlderThan', allowWatchBookmarks: true },
  ]);
  const readers = pickReaders(dice);
  return {
    ...on(collection),
    description: `watch ${describeReading(reading)}${describeQuery({ ...start, ...selectors })}, ${readers.words}`,
    async prepare(site, _factor, scope) {
      const count = (await readPage(site, collection, namespace, selectors)).items.length;
      const client = openClient(scope, site.options, reading.protocol);
      const query = { watch: true, ...start, ...selectors };
      return async () => {
        const answers = new Answers();
        await inParallel(readers.count, Infinity, async (user) => {
          const response = await client.open(
            readingCall(reading, { side: site.side, namespace, query, headers: asUser(user) }),
          );
          if ((await answers.note(response)) !== 200 || readers.isStalled) return delay(stallMs);
          const events = await readEvents(reading, site.side, response.body, count);
          if (events < count) throw new Error(`the watch ended after ${events} of ${count} initial events`);
        });
        return `${answers.toString()}, ${count} events`;
      };
    },
  };
}
