/** The shapes of the KV and Maintenance services. The number of keys grows with the factor, unless a shape says otherwise. */
import { setTimeout as delay } from 'node:timers/promises';
import { etcdserverpb, kvService, maintenanceService } from '@flotilla/wire';
import type { Dice } from '../dice.ts';
import type { Factor, Shape } from '../target.ts';
import { Client, describeBytes, inParallel } from './client.ts';
import { type Filled, compares, deleteChoices, draw, putChoices, rangeChoices, streamChoices } from './fields.ts';
import type { StoreSite } from './site.ts';
import { type KeysState, emptyState, keyAt, memoryLimitMiB, prefix, readRevision, states } from './states.ts';

type RangeRequest = etcdserverpb.RangeRequest.$Properties;
type RequestOp = etcdserverpb.RequestOp.$Properties;

/** The most bytes that a shape reads at the usual size. */
const readBytesMax = 40e6;
const stallMs = 3000;
const marker: RequestOp = { request_put: { key: Buffer.from('marker') } };

const readFilled = async (site: StoreSite, { count }: KeysState, factor: Factor): Promise<Filled> => ({
  keyCount: count * factor,
  revision: await readRevision(site),
});
const onState = (state: KeysState): Pick<Shape<StoreSite>, 'state' | 'memoryLimitMiB'> => ({
  state,
  memoryLimitMiB: (factor) => memoryLimitMiB(state, factor),
});
const repeat = <T>(count: number, item: T): T[] => Array.from({ length: count }, () => item);
const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);

async function readThroughGateway({ endpoint }: StoreSite, request: RangeRequest): Promise<number> {
  const body = JSON.stringify(toGatewayJson(request));
  const response = await fetch(`http://${endpoint}/v3/kv/range`, { method: 'POST', body });
  let bytes = 0;
  for await (const chunk of response.body ?? []) bytes += (chunk as Uint8Array).length;
  if (!response.ok) throw new Error(`the gateway answered ${response.status}`);
  return bytes;
}

function toGatewayJson(request: RangeRequest): object {
  const text = (bytes: Uint8Array | null | undefined): string => Buffer.from(bytes ?? []).toString('base64');
  return { ...request, key: text(request.key), range_end: text(request.range_end) };
}

/** The ways to ask for a range `times` times. Each resolves with the bytes of its responses. */
const ways: Readonly<Record<string, (site: StoreSite, request: RangeRequest, times: number) => Promise<number>>> = {
  'concurrent calls': async ({ client }, request, times) =>
    sum(await Promise.all(repeat(times, request).map((each) => client.count(kvService.Range, each)))),
  'gateway calls': async (site, request, times) =>
    sum(await Promise.all(repeat(times, request).map((each) => readThroughGateway(site, each)))),
  'range streams': async ({ client }, request, times) =>
    sum(await Promise.all(repeat(times, request).map((each) => client.count(kvService.RangeStream, each)))),
  'ranges of a read-only txn': ({ client }, request_range, times) =>
    client.count(kvService.Txn, { success: repeat(times, { request_range }) }),
  'ranges of a txn that writes': ({ client }, request_range, times) =>
    client.count(kvService.Txn, { success: [...repeat(times, { request_range }), marker] }),
  'ranges of a nested txn': ({ client }, request_range, times) =>
    client.count(kvService.Txn, {
      success: [{ request_txn: { failure: [marker], success: repeat(times, { request_range }) } }],
    }),
};

export function rangeShape(dice: Dice): Shape<StoreSite> {
  const state = dice.pick(states);
  const [way, read] = dice.pick(Object.entries(ways));
  const range = draw<RangeRequest>(dice, way === 'range streams' ? streamChoices : rangeChoices);
  const times = Math.min(dice.pick([1, 10, 100]), Math.floor(readBytesMax / state.count / (state.valueBytes + 50)));
  return {
    ...onState(state),
    description: `${times} ${way}, ${range.description}`,
    async prepare(site, factor) {
      const request = range.build(await readFilled(site, state, factor));
      return async () => describeBytes(await read(site, request, times));
    },
  };
}

export function unreadRangesShape(dice: Dice): Shape<StoreSite> {
  const state = dice.pick(states);
  const range = draw(dice, rangeChoices, 0.1);
  const connections = dice.pick([1, 50]);
  const calls = dice.pick([50, 200]);
  return {
    ...onState(state),
    description: `${calls} ranges on ${connections} connections that are never read, ${range.description}`,
    async prepare(site, factor, scope) {
      const request = range.build(await readFilled(site, state, factor));
      const clients = repeat(connections, site.endpoint).map((endpoint) => new Client(scope, endpoint));
      return async () => {
        const started = Array.from({ length: calls }, (_, i) =>
          (clients[i % connections] as Client).start(kvService.Range, request),
        );
        await Promise.all(
          started.map(
            ({ stream }) => new Promise((resolve) => stream.once('response', resolve).once('close', resolve)),
          ),
        );
        await delay(stallMs);
        return 'all have begun';
      };
    },
  };
}

export function compareShape(dice: Dice): Shape<StoreSite> {
  const state = dice.pick(states);
  const [name, operand] = dice.pick(Object.entries(compares));
  const target = etcdserverpb.Compare.CompareTarget[name as keyof typeof compares];
  const times = dice.pick([1, 10, 100]);
  const writes = dice.chance(0.5);
  return {
    ...onState(state),
    description: `${times} compares of the ${name} of all keys, in a txn that ${writes ? 'writes' : 'reads'}`,
    isOneLargeWrite: writes,
    prepare: ({ client }) =>
      Promise.resolve(async () => {
        const request = { compare: repeat(times, { ...prefix, target, ...operand }), success: writes ? [marker] : [] };
        const call = client.start(kvService.Txn, request, () => undefined);
        const { error } = await call.ended;
        if (error !== undefined && !error.includes('may cover')) throw new Error(error);
        return error ?? 'OK';
      }),
  };
}

export function deleteShape(dice: Dice): Shape<StoreSite> {
  const state = dice.pick(states);
  const deletion = draw(dice, deleteChoices, 0.5);
  const times = dice.pick([1, 100]);
  return {
    ...onState(state),
    description: `a delete, ${times} times in one txn, ${deletion.description}`,
    spoilsState: true,
    isOneLargeWrite: true,
    async prepare(site, factor) {
      const request = deletion.build(await readFilled(site, state, factor));
      const txn = { success: repeat(times, { request_delete_range: request }) };
      return async () =>
        describeBytes(
          await (times === 1
            ? site.client.count(kvService.DeleteRange, request)
            : site.client.count(kvService.Txn, txn)),
        );
    },
  };
}

export function putShape(dice: Dice): Shape<StoreSite> {
  const state = dice.pick(states);
  const put = draw(dice, putChoices, 0.5);
  const count = Math.min(state.count, 300);
  const width = dice.pick([1, 100]);
  const keys = { count, valueBytes: Math.max(state.valueBytes, 1000), versions: 1 };
  return {
    state,
    description: `${count} puts, ${width} at a time, ${put.description}`,
    spoilsState: true,
    memoryLimitMiB: (factor) => memoryLimitMiB(state, factor, { keys }),
    async prepare(site, factor) {
      const fields = put.build(await readFilled(site, state, factor));
      const request = { ...fields, ...(fields.ignore_value === true && { value: null }) };
      return async () => {
        await inParallel(count * factor, width, (i) => site.client.count(kvService.Put, { ...request, key: keyAt(i) }));
        return 'OK';
      };
    },
  };
}

/** One txn whose number of operations grows. Nesting takes it beyond the limit for one level. */
export function nestedTxnShape(dice: Dice): Shape<StoreSite> {
  const operations: Readonly<Record<string, (index: number) => RequestOp>> = {
    puts: (i) => ({ request_put: { key: keyAt(i) } }),
    ranges: (i) => ({ request_range: { key: keyAt(i) } }),
    'puts and deletes': (i) =>
      i % 2 === 0 ? { request_put: { key: keyAt(i) } } : { request_delete_range: { key: keyAt(i) } },
  };
  const [name, operationAt] = dice.pick(Object.entries(operations));
  const nest = (count: number, item: (index: number) => RequestOp): RequestOp => ({
    request_txn: { success: Array.from({ length: count }, (_, i) => item(i)) },
  });
  return {
    state: emptyState,
    description: `one nested txn with 3200 ${name}`,
    spoilsState: true,
    isOneLargeWrite: true,
    memoryLimitMiB: (factor) =>
      memoryLimitMiB(emptyState, factor, { keys: { count: 3200, valueBytes: 0, versions: 1 } }),
    prepare({ client }, factor) {
      const request = nest(2 * factor, (a) => nest(40, (b) => nest(40, (c) => operationAt((a * 40 + b) * 40 + c))));
      return Promise.resolve(async () => describeBytes(await client.count(kvService.Txn, request.request_txn ?? {})));
    },
  };
}

export function maintenanceShape(dice: Dice): Shape<StoreSite> {
  const state = dice.pick(states);
  const calls: Readonly<Record<string, (client: Client, revision: number) => Promise<number>>> = {
    'a compaction': (client, revision) => client.count(kvService.Compact, { revision, physical: true }),
    'a hash': (client) => client.count(maintenanceService.Hash, {}),
    'a hash at a revision': (client, revision) => client.count(maintenanceService.HashKV, { revision: revision - 1 }),
    'a snapshot': (client) => client.count(maintenanceService.Snapshot, {}),
    'a defragmentation': (client) => client.count(maintenanceService.Defragment, {}),
  };
  const [description, call] = dice.pick(Object.entries(calls));
  return {
    ...onState(state),
    description,
    spoilsState: description === 'a compaction',
    async prepare(site) {
      const revision = await readRevision(site);
      return async () => describeBytes(await call(site.client, revision));
    },
  };
}
