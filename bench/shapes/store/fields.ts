/** The values that each field of etcd's requests can take in a shape. The types require a row for every field. */
import { etcdserverpb } from '@flotilla/wire';
import type { Dice } from '../dice.ts';
import { keyAt, prefix } from './states.ts';

/** The state of the store when a request is built. */
export interface Filled {
  readonly keyCount: number;
  readonly revision: number;
}

/** For each field, its values other than the default, by their descriptions. */
type Choices<T> = {
  readonly [K in Exclude<keyof Required<T>, `$${string}`>]: Readonly<Record<string, (filled: Filled) => T[K]>>;
};

export interface Drawn<T> {
  readonly description: string;
  build(filled: Filled): T;
}

/** Draws a request. `key` and `range_end` start from the prefix of all keys, and each field changes by this chance. */
export function draw<T>(dice: Dice, choices: Choices<T>, chance = 0.25): Drawn<T> {
  const rows = Object.entries<Readonly<Record<string, (filled: Filled) => unknown>>>(choices);
  const drawn = rows
    .filter(([, values]) => Object.keys(values).length > 0 && dice.chance(chance))
    .map(([field, values]) => [field, ...dice.pick(Object.entries(values))] as const);
  return {
    description: drawn.map(([field, label]) => `${field}=${label}`).join(' ') || 'defaults',
    build: (filled) =>
      ({ ...prefix, ...Object.fromEntries(drawn.map(([field, , value]) => [field, value(filled)])) }) as T,
  };
}

const yes = { true: () => true };
const valuesOf = <E extends number>(values: Readonly<Record<string, E | string>>): Record<string, () => E> =>
  Object.fromEntries(
    Object.entries(values).flatMap(([name, value]) => (typeof value === 'number' ? [[name, () => value]] : [])),
  );
const revisions = {
  middle: ({ revision }: Filled) => Math.ceil(revision / 2),
  recent: ({ revision }: Filled) => revision - 1,
};
const keys = {
  key: { middle: ({ keyCount }: Filled) => keyAt(Math.floor(keyCount / 2)) },
  range_end: { all: () => Buffer.of(0), most: ({ keyCount }: Filled) => keyAt(Math.ceil(keyCount * 0.9)) },
};

export const rangeChoices: Choices<etcdserverpb.RangeRequest.$Properties> = {
  ...keys,
  limit: { 1: () => 1, 500: () => 500, half: ({ keyCount }) => Math.ceil(keyCount / 2) },
  revision: revisions,
  sort_order: valuesOf(etcdserverpb.RangeRequest.SortOrder),
  sort_target: valuesOf(etcdserverpb.RangeRequest.SortTarget),
  serializable: yes,
  keys_only: yes,
  count_only: yes,
  min_mod_revision: revisions,
  max_mod_revision: revisions,
  min_create_revision: revisions,
  max_create_revision: revisions,
};

export const deleteChoices: Choices<etcdserverpb.DeleteRangeRequest.$Properties> = { ...keys, prev_kv: yes };

/** RangeStream refuses sort orders and filters. */
export const streamChoices: typeof rangeChoices = {
  ...rangeChoices,
  sort_order: {},
  min_mod_revision: {},
  max_mod_revision: {},
  min_create_revision: {},
  max_create_revision: {},
};

/** The shapes give each put its key, and the shapes of leases give it a lease. */
export const putChoices: Choices<Omit<etcdserverpb.PutRequest.$Properties, 'key' | 'lease'>> = {
  value: { '1 KB': () => Buffer.alloc(1000) },
  prev_kv: yes,
  ignore_value: yes,
  ignore_lease: yes,
};

/** For each target of a compare, a result and an operand that hold for every key, so that the whole range is compared. */
const { GREATER, LESS, NOT_EQUAL, EQUAL } = etcdserverpb.Compare.CompareResult;
export const compares: Readonly<
  Record<keyof typeof etcdserverpb.Compare.CompareTarget, etcdserverpb.Compare.$Properties>
> = {
  VERSION: { result: GREATER, version: 0 },
  CREATE: { result: NOT_EQUAL, create_revision: 0 },
  MOD: { result: LESS, mod_revision: 2 ** 40 },
  VALUE: { result: NOT_EQUAL, value: Buffer.from('{"kind":"Value"}') },
  LEASE: { result: EQUAL, lease: 0 },
};

/** The shapes give each watcher its keys and its ID. */
export type WatchFields = Omit<etcdserverpb.WatchCreateRequest.$Properties, 'key' | 'range_end' | 'watch_id'>;

export const watchChoices: Choices<WatchFields> = {
  start_revision: { next: ({ revision }) => revision + 1 },
  progress_notify: yes,
  filters: {
    'no puts': () => [etcdserverpb.WatchCreateRequest.FilterType.NOPUT],
    'no deletes': () => [etcdserverpb.WatchCreateRequest.FilterType.NODELETE],
  },
  prev_kv: yes,
  fragment: yes,
};
