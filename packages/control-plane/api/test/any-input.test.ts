/**
 * Fuzz tests that check that no input crashes the API machinery. Random objects, some of which violate their schema,
 * are passed to every function of their kind.
 */
import { seededRandomness } from '@flotilla/base';
import {
  ApiError,
  deepEqual,
  decodeObject,
  kinds,
  patchObject,
  buildTable,
  type Kind,
  type KubeObject,
  type Schema,
} from '@flotilla/api';
import fc from 'fast-check';
import t from 'tap';

type Random = () => number;

const texts = [
  '',
  'a',
  'A b',
  '..',
  '1',
  '50%',
  '500m',
  '64Mi',
  'RollingUpdate',
  'Always',
  'ClientIP',
  '127.0.0.1',
  'a/b',
  'None',
  'aGk=',
  '2026-01-01T00:00:00Z',
];
const oddities: readonly unknown[] = [null, '', -1, 1.5, 2 ** 40, true, [], {}, [null], { '': null }, 'x'];

function pick<T>(values: readonly T[], random: Random): T | undefined {
  return values[Math.floor(random() * values.length)];
}

/**
 * Generates a random value for a schema. About one value in 40 is replaced by an arbitrary one that may not fit. The
 * depth is limited so that recursive schemas terminate.
 */
function valueOf(schema: Schema, random: Random, depth = 0): unknown {
  if (depth > 12 || random() < 0.025) return pick(oddities, random);
  const some = Array.from({ length: Math.floor(random() * 3) });
  switch (schema.type) {
    case 'model':
      return objectOf(
        Object.entries(schema.fields).map(([key, field]) => [key, field.schema]),
        random,
        depth,
      );
    case 'list':
      return some.map(() => valueOf(schema.items, random, depth + 1));
    case 'map':
      return Object.fromEntries(some.map(() => [pick(texts, random) ?? '', valueOf(schema.values, random, depth + 1)]));
    case 'boolean':
      return random() < 0.5;
    case 'int32':
    case 'int64':
      return pick([0, 1, 80, -1, 65536], random);
    default:
      return pick(texts, random);
  }
}

const directives: Readonly<Record<string, unknown>> = {
  $patch: 'delete',
  $retainKeys: ['name'],
  '$setElementOrder/containers': [{ name: 'a' }],
};

function objectOf(
  fields: readonly (readonly [string, Schema])[],
  random: Random,
  depth: number,
): Record<string, unknown> {
  const chosen = fields
    .filter(() => random() < 0.3)
    .map(([key, schema]) => [key, valueOf(schema, random, depth + 1)] as const);
  const directive = random() < 0.02 ? pick(Object.entries(directives), random) : undefined;
  return Object.fromEntries(directive ? [...chosen, directive] : chosen);
}

/**
 * Returns the result of `run`, or undefined if it rejects its input with an ApiError. Any other exception fails the
 * test.
 */
function unlessRefused<T>(run: () => T): T | undefined {
  try {
    return run();
  } catch (error) {
    if (error instanceof ApiError) return undefined;
    throw error;
  }
}

function decoded(kind: Kind, random: Random): KubeObject | undefined {
  const { apiVersion: _, kind: _kind, ...fields } = kind.model.fields;
  const value = objectOf(
    Object.entries(fields).map(([key, field]) => [key, field.schema]),
    random,
    0,
  );
  return unlessRefused(() => decodeObject(kind, value).object);
}

/** Calls every function of the kind that a create, an update or a get would call. */
function live(kind: Kind, object: KubeObject, old: KubeObject): void {
  const { strategy } = kind.resource;
  const created = strategy.prepareForCreate(kind.resource.defaults(object));
  const before = strategy.prepareForCreate(kind.resource.defaults(old));
  kind.resource.validate(created);
  kind.resource.warnings(created, undefined);
  kind.resource.validateUpdate(strategy.prepareForUpdate(created, before, '2026-01-01T00:00:00Z'), before);
  kind.resource.validateStatusUpdate(
    strategy.prepareForStatusUpdate(object, before, '2026-01-01T00:00:00Z'),
    before,
    '2026-01-01T00:00:00Z',
  );
  strategy.gracePeriodSeconds(object, undefined);
  buildTable(kind, [kind.fromStored(object), kind.fromStored(created)], {
    metadata: {},
    nowMs: 0,
    includeObject: 'None',
    withDefinitions: true,
  });
  for (const value of Object.values(kind.resource.fieldSelectors)) value(object);
}

void t.test('any object that decodes can be defaulted, validated and shown in a table without a crash', (t) => {
  let count = 0;
  fc.assert(
    fc.property(fc.integer(), (seed) => {
      const { next } = seededRandomness(seed);
      for (const kind of kinds) {
        const [object, old] = [decoded(kind, next), decoded(kind, next)];
        if (!object || !old) continue;
        live(kind, kind.toStored(object), kind.toStored(old));
        count++;
      }
    }),
    { numRuns: 150 },
  );
  t.ok(count > 150, 'most inputs decode');
  t.end();
});

void t.test('decoding and defaulting are idempotent for random objects of every kind', (t) => {
  fc.assert(
    fc.property(fc.integer(), (seed) => {
      const { next } = seededRandomness(seed);
      for (const kind of kinds) {
        const object = decoded(kind, next);
        if (!object) continue;
        const stored = kind.resource.defaults(kind.toStored(object));
        const again = decodeObject(kind, JSON.parse(JSON.stringify(kind.fromStored(stored))));
        if (again.strictProblems.length > 0 || !deepEqual(again.object, decodeObject(kind, again.object).object))
          return false;
        if (!deepEqual(kind.resource.defaults(stored), stored)) return false;
      }
      return true;
    }),
    { numRuns: 100 },
  );
  t.end();
});

void t.test('patchObject either applies a random patch or rejects it with an ApiError', (t) => {
  fc.assert(
    fc.property(fc.integer(), fc.constantFrom('merge', 'strategic-merge', 'json'), (seed, form) => {
      const { next } = seededRandomness(seed);
      for (const kind of kinds) {
        const current = decoded(kind, next);
        if (!current) continue;
        const change = valueOf(kind.model, next);
        const operation = {
          op: pick(['add', 'remove', 'replace', 'copy', 'move', 'test', '?'], next),
          path: pick(['', '/spec', '/metadata/labels/a', '/spec/-', 'x'], next),
          from: '/spec',
          value: change,
        };
        const body = JSON.stringify(form === 'json' ? [operation] : change);
        unlessRefused(() =>
          patchObject({
            type: kind,
            current,
            contentType: `application/${form}-patch+json`,
            body,
            fieldValidation: 'Warn',
          }),
        );
      }
    }),
    { numRuns: 150 },
  );
  t.end();
});
