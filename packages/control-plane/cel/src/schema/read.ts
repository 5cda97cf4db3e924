/** Converts JSON values to CEL values of the types that their OpenAPI schema declares. */
import { isRecord, isJsonNumber } from '@flotilla/base';
import { jsonList, jsonMap, jsonObject, type Read } from '../values/json.ts';
import { parseDuration, parseTimestamp } from '../values/time.ts';
import { type Duration, createFailure, type Failure, type JsonList, type Value } from '../values/value.ts';
import { mapValueSchema, isObjectOfItsOwn, type SchemaKeywords, withObjectFields } from './keywords.ts';

const unlike = (expected: string): Failure => createFailure(`invalid data, expected ${expected}`);

const unitNanos: readonly (readonly [RegExp, bigint])[] = [
  [/^(?:ns|nano.*)$/iu, 1n],
  [/^(?:us|µs|micro.*)$/iu, 1000n],
  [/^(?:ms|milli.*)$/iu, 1_000_000n],
  [/^(?:s|sec.*)$/iu, 1_000_000_000n],
  [/^(?:m|min.*)$/iu, 60_000_000_000n],
  [/^(?:h|hr|hour.*)$/iu, 3_600_000_000_000n],
  [/^(?:d|day.*)$/iu, 86_400_000_000_000n],
  [/^(?:w|wk|week.*)$/iu, 604_800_000_000_000n],
];

/**
 * Parses the looser duration syntax that schemas accept but CEL expressions do not, such as `2 weeks 3 days`. Returns
 * undefined if the text contains no duration.
 */
function parseFreeDuration(text: string): Duration | undefined {
  const parts = Array.from(text.matchAll(/(?<!\d)(\d+)\s*([A-Za-zµ]+)/gu), ([, count = '', unit = '']) => {
    const scale = unitNanos.find(([pattern]) => pattern.test(unit))?.[1];
    return scale === undefined ? undefined : BigInt(count) * scale;
  }).filter((nanos) => nanos !== undefined);
  return parts.length === 0 ? undefined : { kind: 'duration', nanos: parts.reduce((sum, nanos) => sum + nanos, 0n) };
}

/** Parses a `date-time` string. A time without a zone is treated as UTC. */
const readTime = (text: string): Value =>
  parseTimestamp(text) ?? parseTimestamp(`${text}Z`) ?? createFailure(`Invalid date-time formatted string ${text}`);

const formats: Readonly<Record<string, (text: string) => Value>> = {
  byte: (text) => Buffer.from(text, 'base64'),
  date: (text) => parseTimestamp(`${text}T00:00:00Z`) ?? createFailure(`Invalid date formatted string ${text}`),
  'date-time': readTime,
  duration: (text) => parseDuration(text) ?? parseFreeDuration(text) ?? createFailure(`Invalid duration ${text}`),
};

function readerOfText({ format = '' }: SchemaKeywords): Read {
  const read = Object.hasOwn(formats, format) ? formats[format] : undefined;
  return (json) => (typeof json === 'string' ? (read?.(json) ?? json) : unlike('string'));
}

function readerOfList(schema: SchemaKeywords): Read {
  const read = schema.items ? schemaReader(schema.items) : () => unlike('Items with a non-empty Schema');
  const keys = schema['x-kubernetes-list-map-keys'];
  const identities: Readonly<Record<string, JsonList['identity']>> = { set: 'set', map: keys ?? [] };
  const identity = identities[schema['x-kubernetes-list-type'] ?? ''] ?? 'order';
  return (json) => (Array.isArray(json) ? jsonList(json, read, identity) : unlike('an array'));
}

function readerOfObject(schema: SchemaKeywords): Read {
  const values = mapValueSchema(schema);
  if (values && !schema.properties) {
    const read = schemaReader(values);
    return (json) => (isRecord(json) ? jsonMap(json, read) : unlike('a map'));
  }
  const { properties = {} } = isObjectOfItsOwn(schema) ? withObjectFields(schema) : schema;
  const fields = new Map(Object.entries(properties).map(([name, field]) => [name, schemaReader(field)] as const));
  return (json) => (isRecord(json) ? jsonObject(json, fields) : unlike('a map'));
}

function readerOfNumber(json: unknown): Value {
  return isJsonNumber(json) ? Number(json) : unlike('float');
}

function readerOfInteger(json: unknown): Value {
  return isJsonNumber(json) && Number.isInteger(Number(json)) ? BigInt(json) : unlike('int');
}

function readerOfType(schema: SchemaKeywords): Read {
  if (schema['x-kubernetes-int-or-string'] === true) {
    return (json) => (typeof json === 'string' ? json : readerOfInteger(json));
  }
  switch (schema.type) {
    case 'object':
      return readerOfObject(schema);
    case 'array':
      return readerOfList(schema);
    case 'string':
      return readerOfText(schema);
    case 'number':
      return readerOfNumber;
    case 'integer':
      return readerOfInteger;
    case 'boolean':
      return (json) => (typeof json === 'boolean' ? json : unlike('bool'));
    default:
      return () => createFailure(`invalid type, got ${schema.type ?? ''}`);
  }
}

/**
 * Returns a function that converts JSON of the given schema to a CEL value. For a whole resource, pass its schema
 * through `withObjectFields` first.
 */
export function schemaReader(schema: SchemaKeywords): Read {
  const read = readerOfType(schema);
  const ofNull =
    schema.nullable === true ? null : createFailure('invalid data, got null for schema with nullable=false');
  return (json) => (json === null || json === undefined ? ofNull : read(json));
}
