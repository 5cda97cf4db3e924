/** Tests the behavior that Flotilla's schemas add to Valibot's. */
import {
  type Schema,
  anyText,
  checkDocument,
  converted,
  dictionary,
  integer,
  mapping,
  openRecord,
  optional,
  pathText,
} from '@flotilla/base/schema';
import t from 'tap';
import * as v from 'valibot';

const listProblems = (schema: Schema<unknown>, document: unknown): readonly string[] =>
  checkDocument(schema, document).problems.map(({ path, message }) => `${pathText(path)} ${message}`.trim());

void t.test('a mapping reports each invalid, missing and unknown field once', async (t) => {
  const document = { a: 2.5, c: 1, constructor: 1, ['__proto__']: 1 };
  t.strictSame(listProblems(mapping({ a: integer(1, 2), b: integer(1, 2) }), document), [
    'a must be a whole number from 1 to 2, not 2.5',
    'b is missing: it must be a whole number from 1 to 2',
    ...['c', 'constructor', '__proto__'].map((key) => `${key} is not known here; known are a, b`),
  ]);
  t.equal(listProblems(v.strictObject({}), document).length, 1, 'Valibot stops at the first unknown field');
});

void t.test('a list is neither a mapping nor a dictionary', async (t) => {
  t.strictSame(listProblems(mapping({ a: optional(anyText) }), []), ['must be a mapping with a']);
  t.strictSame(listProblems(dictionary(anyText), []), ['must be a mapping, not Array']);
  t.ok(v.is(v.strictObject({}), []), 'Valibot accepts it');
});

void t.test('a dictionary keeps a key named prototype', async (t) => {
  t.strictSame(checkDocument(dictionary(anyText), { prototype: 'a' }).value, { prototype: 'a' });
  t.strictSame(v.parse(v.record(v.string(), v.string()), { prototype: 'a' }), {}, 'Valibot drops it');
});

void t.test('an open record drops unknown fields, and applies the fallback to an omitted or null field', async (t) => {
  const schema = openRecord({ a: optional(anyText, 'x'), b: optional(anyText, 'y'), c: optional(anyText) });
  t.strictSame(checkDocument(schema, { b: null, d: 1 }), { value: { a: 'x', b: 'y' }, problems: [] });
});

void t.test('a conversion sees only valid values, and reports problems below its own path', async (t) => {
  const field = converted(anyText, (value, report) => report([value], 'is wrong'));
  t.strictSame(listProblems(dictionary(field), { a: 1, b: 'c' }), ['a must be a string', 'b.c is wrong']);
});
