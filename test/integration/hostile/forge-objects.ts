/**
 * Generates hostile objects for fuzzing the API server. Each one starts as a valid object, and gets a hostile value in
 * one place. The kind's schema determines the possible places and their types.
 */
import type { Kind, Schema } from '@flotilla/api';
import { acceptedObjects } from './accepted-objects.ts';
import type { Random } from './forge.ts';

type Json = Readonly<Record<string, unknown>>;

export function pick<T>(random: Random, values: readonly T[]): T {
  return values[Math.floor(random() * values.length)] as T;
}

/** Strings that are at or beyond the limits of what various fields accept. */
const texts = Object.values({
  names: ['', ' ', '\0', '\ud800', '__proto__', 'constructor', 'toString', '.', '..', '-', '*', '%', '/', 'İ'],
  quantities: [
    '1e999999',
    '-1e999999',
    '1e-999999',
    '9'.repeat(150),
    '1Ei',
    '0.0000000001n',
    '999999999999999999%',
    '-1%',
  ],
  addresses: [
    '::/0',
    '0.0.0.0/0',
    '1.2.3.4/99999999999999999999',
    '::ffff:1.2.3.4',
    'fe80::1%eth0',
    '255.255.255.255/32',
  ],
  times: [
    '0000-01-01T00:00:00Z',
    '9999-12-31T23:59:59Z',
    '2026-02-31T00:00:00+99:99',
    '2026-01-01T00:00:00.9999999999Z',
  ],
  schedules: ['*/0 * * * *', '0-59/9999 * * * *', '59-0 * * * *', '0 0 31 2 *', '@every 1ns', 'TZ=x * * * * *'],
  expressions: [
    '((((a+)+)+)+)+$',
    '$(a)$$(b',
    'https://[::1',
    'https://a:b@c/%zz?#',
    'AAAA=',
    '-----BEGIN CERTIFICATE REQUEST-----',
  ],
}).flat();

/**
 * Fragments that are repeated to build a long string, followed by one of `ends`. Such strings provoke catastrophic
 * backtracking in regular expressions.
 */
const pieces = [
  'a',
  '-',
  '.',
  'a.',
  'a-',
  '0',
  ' ',
  '/',
  ':',
  ',',
  '1,',
  '*/1,',
  '(',
  '$(',
  '$(a)',
  '%41',
  '\n',
  '=',
  '=a,',
  'é',
  '\\',
  '"',
  '[0]',
  '{a}',
];
const ends = ['', '!', '_', '\n', '\0'];

/**
 * Returns a hostile string: either an edge case from `texts`, or a long repetition.
 * @param size the length of a long string, in characters
 */
function text(random: Random, size: number): string {
  if (random() < 0.5) return pick(random, texts);
  const piece = pick(random, pieces);
  return piece.repeat(Math.ceil(size / piece.length)) + pick(random, ends);
}

const numbers = [
  0,
  -0,
  -1,
  1,
  0.5,
  65_536,
  2 ** 31 - 1,
  2 ** 31,
  -(2 ** 31),
  2 ** 53 - 1,
  2 ** 53,
  2 ** 63,
  1e308,
  5e-324,
];

function deep(random: Random, depth: number): unknown {
  let value: unknown = 1;
  const key = pick(random, ['a', '', '__proto__', 'spec', 'name']);
  for (let level = 0; level < depth; level++) value = random() < 0.5 ? [value] : recordOf([[key, value]]);
  return value;
}

/**
 * Builds an object from its entries. Unlike assignment, this creates an ordinary property even for the key `__proto__`.
 */
function recordOf(entries: readonly (readonly [string, unknown])[]): Json {
  return Object.fromEntries(entries);
}

function anything(random: Random, size: number): unknown {
  const kind = Math.floor(random() * 6);
  if (kind === 0) return pick<unknown>(random, [null, true, false, [], {}, [null], [[]], [{}], { '': null }]);
  if (kind === 1) return pick(random, numbers);
  if (kind === 2) return deep(random, pick(random, [3, 50, 990]));
  if (kind === 3) return Array.from({ length: size / 8 }, () => ({}));
  if (kind === 4) return recordOf(Array.from({ length: size / 16 }, (_, index) => [`k${index}`, index]));
  return text(random, size);
}

/** Returns a harmless value of the schema's type. Values for different indexes differ where the type allows it. */
export function plainValue(schema: Schema, index: number, depth = 0): unknown {
  switch (schema.type) {
    case 'model': {
      const fields = Object.entries(schema.fields).filter(([, field]) => depth < 1 && !isCollection(field.schema));
      return recordOf(fields.map(([name, field]) => [name, plainValue(field.schema, index, depth + 1)]));
    }
    case 'list':
      return [];
    case 'map':
      return {};
    case 'boolean':
      return index % 2 === 0;
    case 'int32':
    case 'int64':
    case 'double':
      return index;
    case 'bytes':
      return 'aGk=';
    case 'quantity':
      return `${index}m`;
    case 'time':
    case 'microTime':
      return '2026-01-01T00:00:00Z';
    case 'duration':
      return `${index}s`;
    default:
      return `v${index}`;
  }
}

function isCollection({ type }: Schema): boolean {
  return type === 'list' || type === 'map' || type === 'model';
}

/** Returns a hostile value, which usually has the schema's type but sometimes has a random other type. */
function hostile(schema: Schema, random: Random, size: number): unknown {
  if (random() < 0.1) return anything(random, size);
  switch (schema.type) {
    case 'model':
      return anything(random, size);
    case 'list': {
      const isSame = random() < 0.3;
      const { items } = schema;
      if (!isCollection(items) && random() < 0.3)
        return Array.from({ length: 20 }, () => hostile(items, random, size / 20));
      return Array.from({ length: size / 16 }, (_, index) => plainValue(items, isSame ? 0 : index));
    }
    case 'map': {
      const { values } = schema;
      if (random() < 0.3) return recordOf([[text(random, size), plainValue(values, 0)]]);
      if (random() < 0.3) return recordOf([['a', hostile(values, random, size)]]);
      return recordOf(Array.from({ length: size / 16 }, (_, index) => [`k${index}`, plainValue(values, index)]));
    }
    case 'boolean':
    case 'int32':
    case 'int64':
    case 'double':
      return pick(random, numbers);
    case 'intOrString':
      return random() < 0.5 ? pick(random, numbers) : text(random, size);
    case 'raw':
      return anything(random, size);
    default:
      return text(random, size);
  }
}

/** Returns a copy of `value` with a hostile value at one random place in it. */
export function forged(schema: Schema, value: unknown, random: Random, size: number): unknown {
  if (!isCollection(schema) || random() < 0.12) return hostile(schema, random, size);
  if (schema.type === 'list') {
    const [first, ...others] = Array.isArray(value) ? (value as unknown[]) : [];
    return [forged(schema.items, first, random, size), ...others];
  }
  const given = typeof value === 'object' && value !== null ? (value as Json) : {};
  if (schema.type === 'map') {
    return recordOf([
      ...Object.entries(given),
      [pick(random, ['a', 'cpu', '__proto__']), forged(schema.values, undefined, random, size)],
    ]);
  }
  if (schema.type !== 'model') return value;
  if (random() < 0.02) return { ...given, [text(random, size)]: 1 };
  const names = Object.keys(schema.fields);
  const name = pick(random, names.length === 0 ? [''] : names);
  const field = schema.fields[name];
  if (!field) return anything(random, size);
  return recordOf([...Object.entries(given), [name, forged(field.schema, given[name], random, size)]]);
}

/**
 * Returns a small object of `kind` that the API server accepts.
 * @param name the object's name. Pass an empty string for an object that is named when it is created.
 */
export function acceptedObject(kind: Kind, name: string): Json {
  const { apiVersion, namespaced } = kind;
  const metadata = {
    name: kind.kind === 'IPAddress' ? '10.96.0.7' : name,
    ...(namespaced && { namespace: 'default' }),
  };
  const { metadata: more = {}, ...content } = acceptedObjects[`${apiVersion} ${kind.kind}`] ?? {};
  return { apiVersion, kind: kind.kind, metadata: { ...(more as Json), ...metadata }, ...content };
}
