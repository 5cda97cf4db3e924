/**
 * Decodes scalar values: checks the JSON type, and normalizes quantities and times to the form that Kubernetes would
 * store. Error messages match those of Go's decoder, because clients print them.
 */
import { OperatingError, durationMs, isJsonNumber, parseExactJson } from '@flotilla/base';
import { canonicalQuantity } from '../units/quantity.ts';
import type { ScalarType } from './schema.ts';

/** Returns the `API_UNDECODABLE` error for a value that cannot be decoded. */
export function undecodableError(text: string): OperatingError {
  return new OperatingError('API_UNDECODABLE', text);
}

/**
 * Returns the name that Go's decoding errors use for the JSON type of `value`. If `value` is a number and an integer
 * was expected, the result includes the value, as in `number 1.5`. Such a number was rejected for being fractional or
 * out of range.
 */
export function goJsonTypeName(value: unknown, wanted: string): string {
  if (Array.isArray(value)) return 'array';
  if (isJsonNumber(value)) return wanted.startsWith('int') ? `number ${value}` : 'number';
  if (typeof value === 'boolean') return 'bool';
  return value === null ? 'null' : typeof value;
}

/** The Go name of each scalar type, as it appears in decoding errors. */
export const goTypes: Readonly<Record<ScalarType, string>> = {
  string: 'string',
  bytes: '[]uint8',
  boolean: 'bool',
  int32: 'int32',
  int64: 'int64',
  double: 'float64',
  quantity: 'resource.Quantity',
  intOrString: 'intstr.IntOrString',
  time: 'v1.Time',
  microTime: 'v1.MicroTime',
  duration: 'v1.Duration',
  raw: 'json.RawMessage',
};

/**
 * Decodes one scalar value. Returns undefined if the value has the wrong type, so that the caller, which knows the
 * field path, can report the error.
 */
export type ScalarDecoder = (value: unknown) => unknown;

function isInt32(value: unknown): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value >= -(2 ** 31) && value < 2 ** 31;
}

const base64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/u;

const isByte = (value: unknown): boolean => typeof value === 'number' && value === (value & 0xff);

/** Decodes a byte string to base64. Like Go's decoder, it accepts a list of numbers as well as a base64 string. */
function decodeBytes(value: unknown): string | undefined {
  if (Array.isArray(value) && value.every(isByte)) return Buffer.from(value as number[]).toString('base64');
  if (typeof value !== 'string') return undefined;
  const compact = value.replace(/[\r\n]/gu, '');
  if (base64.test(compact)) return compact;
  const position = /^[A-Za-z0-9+/]*/u.exec(compact)?.[0].length ?? 0;
  throw undecodableError(`illegal base64 data at input byte ${position}`);
}

function decodeQuantity(value: unknown): string | undefined {
  if (typeof value === 'bigint') return canonicalQuantity(String(value));
  if (typeof value !== 'string' && typeof value !== 'number') return undefined;
  return canonicalQuantity(value);
}

/** Rounds to a float64, and returns it as it is read back from the store. For example, 1e18 is then a bigint. */
function decodeDouble(value: unknown): unknown {
  if (!isJsonNumber(value)) return undefined;
  return Number.isFinite(Number(value)) ? parseExactJson(String(Number(value))) : value;
}

const rfc3339 = /^(\d{4}-\d{2}-\d{2}T\d{2}:\d{2}:\d{2})(\.\d+)?(?:Z|[+-]\d{2}:\d{2})$/u;

/** Parses an RFC 3339 timestamp into its whole seconds in UTC and its fractional digits. */
function parseTime(value: string, layout: string): { readonly seconds: string; readonly micros: string } {
  const match = rfc3339.exec(value);
  const instant = Date.parse(value);
  if (!match || Number.isNaN(instant))
    throw undecodableError(
      `parsing time ${JSON.stringify(value)} as ${JSON.stringify(layout)}: cannot parse ${JSON.stringify(value)} as "2006"`,
    );
  const seconds = new Date(Math.floor(instant / 1000) * 1000).toISOString().slice(0, 19);
  return { seconds, micros: (match[2] ?? '.').slice(1) };
}

/**
 * Pattern for a date and time that is certainly valid. It excludes February 29 and the 31st of every month, which go
 * through full date parsing instead.
 */
const canonicalSeconds = String.raw`\d{4}-(?!02-(?:29|30))(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|30)T(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d`;
/** Matches a timestamp that is already canonical. Nearly all timestamps are, so they skip parsing. */
const canonicalTime = new RegExp(`^${canonicalSeconds}Z$`, 'u');
const canonicalMicroTime = new RegExp(String.raw`^${canonicalSeconds}\.\d{6}Z$`, 'u');

function decodeTime(value: unknown): string | undefined {
  if (typeof value !== 'string') return undefined;
  if (canonicalTime.test(value)) return value;
  return `${parseTime(value, '2006-01-02T15:04:05Z07:00').seconds}Z`;
}

function decodeMicroTime(value: unknown): string | undefined {
  if (typeof value !== 'string') return undefined;
  if (canonicalMicroTime.test(value)) return value;
  const layout = '2006-01-02T15:04:05.000000Z07:00';
  const { seconds, micros } = parseTime(value, layout);
  if (micros.length !== 6) {
    const rest = JSON.stringify(value.slice(19));
    throw undecodableError(`parsing time ${JSON.stringify(value)} as "${layout}": cannot parse ${rest} as ".000000"`);
  }
  return `${seconds}.${micros}Z`;
}

function decodeDuration(value: unknown): string | undefined {
  if (typeof value !== 'string') return undefined;
  if (durationMs(value) === undefined) throw undecodableError(`time: invalid duration ${JSON.stringify(value)}`);
  return value;
}

export const scalarDecoders: Readonly<Record<ScalarType, ScalarDecoder>> = {
  string: (value) => (typeof value === 'string' ? value : undefined),
  boolean: (value) => (typeof value === 'boolean' ? value : undefined),
  int32: (value) => (isInt32(value) ? value : undefined),
  int64: (value) => (Number.isSafeInteger(value) ? value : undefined),
  double: decodeDouble,
  intOrString: (value) => (typeof value === 'string' || isInt32(value) ? value : undefined),
  bytes: decodeBytes,
  quantity: decodeQuantity,
  time: decodeTime,
  microTime: decodeMicroTime,
  duration: decodeDuration,
  raw: (value) => value,
};

/** The zero value of each scalar type, which a missing required field is decoded to. */
export const scalarZeros: Readonly<Record<ScalarType, unknown>> = {
  string: '',
  boolean: false,
  int32: 0,
  int64: 0,
  double: 0,
  intOrString: 0,
  bytes: '',
  quantity: '0',
  time: undefined,
  microTime: undefined,
  duration: '0s',
  raw: undefined,
};
