/**
 * Generates a random edit of an object: a field from its schema, whether set or not, and a new value for it. The value
 * is taken from the same field of any seed object, is an edge case of its type, or is a whole struct generated from the
 * schema.
 */
import type { Field, Model, Schema } from '@flotilla/api';
import { type Randomness, isRecord } from '@flotilla/base';
import type { Edit, Path } from './edits.ts';
import { seeds } from './seeds.ts';

/**
 * Queries the OpenAPI schema that the real API server publishes: whether it has a field, and the field's enum values.
 */
export interface Published {
  has(model: Model, field: string): boolean;
  choices(model: Model, field: string): readonly string[];
}

export interface Dice {
  chance(share: number): boolean;
  pick<T>(values: readonly T[]): T;
}

export function createDice(random: Randomness): Dice {
  return {
    chance: (share) => random.next() < share,
    pick: <T>(values: readonly T[]) => values[Math.floor(random.next() * values.length)] as T,
  };
}

/** The struct field that contains a value, either directly or as a list item or map entry. */
interface Slot {
  readonly model: Model;
  readonly name: string;
  readonly schema: Schema;
}

interface Place extends Slot {
  readonly path: Path;
  readonly value: unknown;
}

function fieldsOf(model: Model, published?: Published): readonly (readonly [string, Field])[] {
  return Object.entries(model.fields).filter(([name]) => published?.has(model, name) ?? true);
}

function placesOf(root: Model, object: unknown, published?: Published): readonly Place[] {
  const places: Place[] = [];
  const visit = ({ model, name, schema, path, value }: Place): void => {
    const inner = (step: string | number, slot: Slot): void => {
      const next = { path: [...path, step], value: (value as Record<string, unknown>)[step], ...slot };
      places.push(next);
      if (slot.name !== 'managedFields') visit(next);
    };
    if (schema.type === 'list' && Array.isArray(value))
      for (const index of value.keys()) inner(index, { model, name, schema: schema.items });
    if (!isRecord(value)) return;
    if (schema.type === 'map') for (const key of Object.keys(value)) inner(key, { model, name, schema: schema.values });
    if (schema.type === 'model')
      for (const [key, field] of fieldsOf(schema, published))
        inner(key, { model: schema, name: key, schema: field.schema });
  };
  visit({ model: root, name: '', schema: root, path: [], value: object });
  return places;
}

const slotKey = ({ model, name, schema }: Slot): string => `${model.name} ${name} ${schema.type}`;

/** For each field, the values that it has in any of the seed objects. */
const examples = new Map<string, unknown[]>();
for (const { object, versions } of seeds) {
  for (const place of versions.flatMap(({ model }) => placesOf(model, object))) {
    if (place.value === undefined || place.value === null) continue;
    examples.set(slotKey(place), [...(examples.get(slotKey(place)) ?? []), place.value]);
  }
}

const long = (length: number): string => 'a'.repeat(length);

/**
 * The values to try for each scalar type. The first value of each type is valid in most fields. No timestamp is recent
 * and no number is in the node port range, because the comparison would take such values for ones that the server
 * chose, and ignore them.
 */
const scalars: Readonly<Record<string, readonly unknown[]>> = {
  string: ['other', '', '', 'Bad_ x&', 'Upper', 'a.b', 'a.b/c', '*', '1', long(64), long(254)],
  bytes: ['Yg==', '', '!'],
  boolean: [true, false],
  int32: [1, -1, 0, 2, 3, 101, 70_000, 2_000_000_000],
  int64: [1, -1, 0, 2, 3, 700, 5_000_000_000],
  double: [1.5, 0, -1, 2],
  quantity: ['1', '-1', '0', '1500m', '0.5', 2, '1e3', '1024Mi', '9Ti', 'x'],
  intOrString: [1, -1, 0, 70_000, '', '0%', '50%', '150%', 'Bad_x', 'ok'],
  time: ['2021-01-01T00:00:00Z', '2019-01-01T01:00:00.5+01:00', 'x'],
  microTime: ['2021-01-01T00:00:00.000001Z', '2021-01-01T00:00:00Z', 'x'],
  duration: ['30s', '90s', '-1s', 'x'],
  raw: [{ a: 1 }, {}, { b: [1, { c: null }] }, 'x'],
};

const stringsByName: readonly (readonly [RegExp, readonly string[]])[] = [
  [/path/iu, ['/x', '../x', 'x/y', '/x/../y']],
  [/ip|cidr|server|address|range/iu, ['192.0.2.7', '192.0.02.1', '2001:DB8::1', '127.0.0.1', '192.0.2.1/24']],
];

const mapKeys = ['other', 'a', 'a.b/c', 'cpu', 'memory', 'bad key!', ''];
const illTyped = [null, null, 1, 1.5, 'x', true, [], {}];

/** The metadata fields that clients usually write. The other metadata fields are edited only rarely. */
const usualMetadata = new Set<unknown>(['labels', 'annotations', 'finalizers', 'ownerReferences']);

export interface EditScope {
  readonly model: Model;
  readonly object: unknown;
  /** The top-level field in which most edits are made. Default: any field except `status`. */
  readonly focus?: string | undefined;
}

export function editDrawer({ chance, pick }: Dice, published: Published): (scope: EditScope) => Edit {
  /** Returns a random value for a field. The value has a fair chance of being valid. */
  function plausible(slot: Slot, depth: number): unknown {
    const { schema } = slot;
    const known = examples.get(slotKey(slot));
    if (known && chance(0.7)) return pick(known);
    if (schema.type === 'list') return [plausible({ ...slot, schema: schema.items }, depth)];
    if (schema.type === 'map') return { [pick(mapKeys)]: plausible({ ...slot, schema: schema.values }, depth) };
    if (schema.type !== 'model') {
      const choices = published.choices(slot.model, slot.name);
      return choices.length > 0 ? pick(choices) : chance(0.85) ? scalars[schema.type]?.[0] : scalar(slot);
    }
    const fields = fieldsOf(schema, published);
    const share = depth > 3 ? 0 : Math.min(0.5, 2 / fields.length);
    const chosen = fields.filter(([, { required }]) => chance(required ? 0.95 : share));
    return Object.fromEntries(
      chosen.map(([name, field]) => [name, plausible({ model: schema, name, schema: field.schema }, depth + 1)]),
    );
  }

  function scalar({ model, name, schema }: Slot): unknown {
    const choices = published.choices(model, name);
    if (choices.length > 0) return pick([...choices, '', 'Bogus']);
    const special = schema.type === 'string' ? stringsByName.find(([pattern]) => pattern.test(name))?.[1] : undefined;
    return pick(special && chance(0.5) ? special : (scalars[schema.type] ?? []));
  }

  function valueFor(place: Place): unknown {
    const { schema, value } = place;
    if (place.name === 'managedFields') return pick([undefined, [], [{}]]);
    if (value !== undefined && chance(0.2)) return undefined;
    if (chance(0.02)) return pick(illTyped);
    if (schema.type === 'list') {
      const items: readonly unknown[] = Array.isArray(value) ? value : [];
      const item = plausible({ ...place, schema: schema.items }, 1);
      const odd = schema.items.type === 'model' ? {} : scalar({ ...place, schema: schema.items });
      return pick([[], [item], [...items, item], [item, ...items], [...items, odd], [...items, items[0] ?? item]]);
    }
    const entries = isRecord(value) ? value : {};
    if (schema.type === 'map') return chance(0.2) ? {} : { ...entries, ...(plausible(place, 1) as object) };
    if (schema.type !== 'model') return chance(0.25) ? plausible(place, 1) : scalar(place);
    return chance(0.25) ? pick([{}, {}, { ...entries, unknown: 1 }]) : plausible(place, 1);
  }

  return ({ model, object, focus }) => {
    const all = placesOf(model, object, published).filter(({ path }) => path.length > 1 || !isIdentity(path[0]));
    const usual = all.filter(({ path: [first, second] }) => {
      if (focus !== undefined) return first === focus;
      return first === 'metadata' ? usualMetadata.has(second) : first !== 'status';
    });
    const candidates = usual.length > 0 && chance(0.9) ? usual : all;
    // Sometimes choose only among the fields that are set, because most fields of an object are absent.
    const present = candidates.filter(({ value }) => value !== undefined);
    const place = pick(present.length > 0 && chance(0.3) ? present : candidates);
    return { path: place.path, value: valueFor(place) };
  };
}

const isIdentity = (field: unknown): boolean => field === 'apiVersion' || field === 'kind' || field === 'metadata';
