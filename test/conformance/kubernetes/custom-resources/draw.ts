/** Generates random CRD schemas, both realistic and invalid ones, and random values that mostly conform to a schema. */
import type { Json } from './sides.ts';

export type Draw = () => number;

export function pick<T>(draw: Draw, values: readonly [T, ...T[]]): T {
  return values[Math.floor(draw() * values.length)] ?? values[0];
}

function chance(draw: Draw, share: number): boolean {
  return draw() < share;
}

const names = ['a', 'b', 'c', 'size', 'name'] as const;
const formats = [
  'date',
  'date-time',
  'ipv4',
  'cidr',
  'uri',
  'duration',
  'uuid',
  'byte',
  'hostname',
  'email',
  'odd',
] as const;
const texts = [
  '',
  'x',
  'abc',
  'a-b',
  '7',
  '2020-02-30',
  '2020-02-03',
  '2020-02-03T10:11:12Z',
  '10.0.0.1',
  '10.0.0.0/8',
  'http://x/y',
  '5s',
  '3 days',
  '123e4567-e89b-42d3-a456-426614174000',
  'YWJj',
  'example.com',
  'me@example.com',
  'ä𝒳',
] as const;

function some(draw: Draw, share: number, words: () => Json): Json {
  return chance(draw, share) ? words() : {};
}

function numberWords(draw: Draw): Json {
  return {
    ...some(draw, 0.3, () => ({ minimum: pick(draw, [0, 1, 2.5, -3]) })),
    ...some(draw, 0.3, () => ({ maximum: pick(draw, [5, 10, 7.5]), exclusiveMaximum: chance(draw, 0.5) })),
    ...some(draw, 0.1, () => ({ multipleOf: pick(draw, [2, 0.5]) })),
    ...some(draw, 0.2, () => ({ format: pick(draw, ['int32', 'int64', 'float', 'double']) })),
    ...some(draw, 0.1, () => ({ enum: [1, 2, 3] })),
  };
}

function textWords(draw: Draw): Json {
  return {
    ...some(draw, 0.2, () => ({ minLength: 1 })),
    ...some(draw, 0.2, () => ({ maxLength: pick(draw, [2, 10]) })),
    ...some(draw, 0.2, () => ({ pattern: pick(draw, ['^[a-z]*$', 'b', '^\\d+$', '(']) })),
    ...some(draw, 0.3, () => ({ format: pick(draw, formats) })),
    ...some(draw, 0.1, () => ({ enum: ['x', 'abc'] })),
  };
}

function scalar(draw: Draw): Json {
  switch (pick(draw, ['string', 'string', 'integer', 'number', 'boolean', 'port', 'mixed'])) {
    case 'string':
      return { type: 'string', ...textWords(draw) };
    case 'integer':
      return { type: 'integer', ...numberWords(draw) };
    case 'number':
      return { type: 'number', ...numberWords(draw) };
    case 'boolean':
      return { type: 'boolean' };
    case 'port':
      return {
        'x-kubernetes-int-or-string': true,
        ...some(draw, 0.3, () => ({ anyOf: [{ type: 'integer' }, { type: 'string' }] })),
      };
    default:
      return { type: 'string', ...some(draw, 0.5, () => ({ oneOf: [{ minLength: 2 }, { pattern: '^x' }] })) };
  }
}

function list(draw: Draw, depth: number): Json {
  if (chance(draw, 0.3)) {
    const keyed = {
      type: 'object',
      required: ['name'],
      properties: { name: { type: 'string' }, a: schema(draw, depth - 1) },
    };
    return { type: 'array', 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': ['name'], items: keyed };
  }
  if (chance(draw, 0.3)) return { type: 'array', 'x-kubernetes-list-type': 'set', items: scalar(draw) };
  return { type: 'array', items: schema(draw, depth - 1), ...some(draw, 0.3, () => ({ maxItems: 2, minItems: 1 })) };
}

function object(draw: Draw, depth: number): Json {
  if (chance(draw, 0.15))
    return { type: 'object', additionalProperties: chance(draw, 0.2) ? true : schema(draw, depth - 1) };
  if (chance(draw, 0.05))
    return { type: 'object', 'x-kubernetes-embedded-resource': true, 'x-kubernetes-preserve-unknown-fields': true };
  const own = names.filter(() => chance(draw, 0.5));
  const properties = Object.fromEntries(own.map((name) => [name, schema(draw, depth - 1)]));
  return {
    type: 'object',
    properties,
    ...some(draw, 0.3, () => ({ required: own.slice(0, 1) })),
    ...some(draw, 0.1, () => ({ 'x-kubernetes-preserve-unknown-fields': true })),
    ...some(draw, 0.05, () => ({ 'x-kubernetes-map-type': 'atomic' })),
    ...some(draw, 0.1, () => ({ maxProperties: 2 })),
    ...some(draw, 0.05, () => ({ not: { required: own.slice(0, 1) } })),
    ...some(draw, 0.05, () => ({ allOf: [{ required: ['a'] }, { required: ['b'] }] })),
  };
}

export function schema(draw: Draw, depth: number): Json {
  const kind = depth <= 0 ? 'scalar' : pick(draw, ['scalar', 'object', 'object', 'list']);
  const made = kind === 'scalar' ? scalar(draw) : kind === 'list' ? list(draw, depth) : object(draw, depth);
  return {
    ...made,
    ...some(draw, 0.1, () => ({ nullable: true })),
    ...some(draw, 0.15, () => ({ default: value(draw, made) })),
    // Occasionally add a keyword that is not allowed in a CustomResourceDefinition.
    ...some(draw, 0.01, () =>
      pick<Json>(draw, [
        { uniqueItems: true },
        { type: 'null' },
        { id: 'x' },
        { properties: { a: {} } },
        { $ref: 'x' },
      ]),
    ),
  };
}

/** Returns a random value that usually, but not always, has the types that the schema requires. */
export function value(draw: Draw, given: Json): unknown {
  if (chance(draw, 0.04)) return pick(draw, [null, 1, 'x', true, {}, [], 1.5]);
  const { type, properties, items, additionalProperties: entries } = given;
  switch (type) {
    case 'string':
      return pick(draw, texts);
    case 'integer':
      return pick(draw, [0, 1, 2, 3, 7, -4, 3_000_000_000]);
    case 'number':
      return pick(draw, [0, 1, 2.5, 7.25, -1]);
    case 'boolean':
      return chance(draw, 0.5);
    case 'array':
      return Array.from({ length: Math.floor(draw() * 4) }, () => value(draw, items as Json));
    case 'object': {
      if (given['x-kubernetes-embedded-resource'] === true) {
        return { apiVersion: 'v1', kind: 'Pod', metadata: { name: pick(draw, ['x', 'X']), odd: 1 }, spec: { a: 1 } };
      }
      if (entries !== undefined) return { x: entries === true ? { y: 1 } : value(draw, entries as Json) };
      const own = Object.entries((properties ?? {}) as Readonly<Record<string, Json>>).filter(() => chance(draw, 0.8));
      return {
        ...Object.fromEntries(own.map(([name, inner]) => [name, value(draw, inner)])),
        ...some(draw, 0.1, () => ({ unknown: { deep: [1, null] } })),
      };
    }
    default:
      return pick<unknown>(draw, [1, 'x', '50%']);
  }
}
