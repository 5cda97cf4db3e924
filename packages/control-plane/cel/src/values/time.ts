/**
 * Parses, formats and computes with CEL timestamps (RFC 3339) and durations (Go's syntax), with nanosecond precision.
 */
import { inInt64, plainText } from './number.ts';
import { type Duration, createFailure, type Failure, type Timestamp } from './value.ts';

const nanosPerSecond = 1_000_000_000n;
/**
 * The range of valid timestamps in seconds since the epoch, from the start of the year 1 to the end of the year 9999.
 */
const minSeconds = -62_135_596_800n;
const maxSeconds = 253_402_300_799n;

const units: Readonly<Record<string, bigint>> = {
  ns: 1n,
  us: 1000n,
  µs: 1000n,
  μs: 1000n,
  ms: 1_000_000n,
  s: nanosPerSecond,
  m: 60n * nanosPerSecond,
  h: 3600n * nanosPerSecond,
};

export function createTimestamp(nanos: bigint, offsetMinutes = 0): Timestamp | Failure {
  const seconds = toWholeSeconds(nanos);
  if (seconds < minSeconds || seconds > maxSeconds) return createFailure('timestamp overflow');
  return { kind: 'timestamp', nanos, offsetMinutes };
}

export function createDuration(nanos: bigint): Duration | Failure {
  return inInt64(nanos) ? { kind: 'duration', nanos } : createFailure('duration overflow');
}

/** Returns the duration `a - b`, or a failure if it overflows. */
export function subtractTimestamps(a: Timestamp, b: Timestamp): Duration | Failure {
  const nanos = a.nanos - b.nanos;
  return inInt64(nanos) ? { kind: 'duration', nanos } : createFailure('integer overflow');
}

/** Converts nanoseconds to whole seconds, rounding down. */
export function toWholeSeconds(nanos: bigint): bigint {
  const seconds = nanos / nanosPerSecond;
  return nanos % nanosPerSecond < 0n ? seconds - 1n : seconds;
}

const timePattern = /^(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)(?:[.,](\d+))?(?:Z|([+-])(\d\d):(\d\d))$/u;

/** Parses an RFC 3339 timestamp. Returns undefined if the text is invalid, or a failure if the time is out of range. */
export function parseTimestamp(text: string): Timestamp | Failure | undefined {
  const match = timePattern.exec(text);
  if (!match) return undefined;
  const [, year, month, day, hour, minute, second, fraction = '', sign, hours = '0', minutes = '0'] = match;
  const date = `${year}-${month}-${day}`;
  const ms = Date.parse(`${date}T${hour}:${minute}:${second}Z`);
  // The parsed date is compared with the input because `Date` would silently roll February 31 or 24:00 over to a later
  // day.
  const isDate = Number.isFinite(ms) && hour !== '24' && new Date(ms).toISOString().startsWith(date);
  if (!isDate || Number(hours) > 24 || Number(minutes) > 60) return undefined;
  const offsetMinutes = (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
  const nanos = BigInt(ms) * 1_000_000n + BigInt(fraction.slice(0, 9).padEnd(9, '0'));
  return createTimestamp(nanos - BigInt(offsetMinutes) * 60n * nanosPerSecond, offsetMinutes);
}

/** Returns a timestamp as milliseconds since the epoch, shifted to the local time of the given UTC offset. */
export function localMs({ nanos }: Timestamp, offsetMinutes: number): number {
  const ms = nanos / 1_000_000n - (nanos % 1_000_000n < 0n ? 1n : 0n);
  return Number(ms) + offsetMinutes * 60_000;
}

const twoDigits = (value: number): string => String(value).padStart(2, '0');

function offsetText(offsetMinutes: number): string {
  if (offsetMinutes === 0) return 'Z';
  const size = Math.abs(offsetMinutes);
  return `${offsetMinutes < 0 ? '-' : '+'}${twoDigits(Math.trunc(size / 60))}:${twoDigits(size % 60)}`;
}

export function timestampText(timestamp: Timestamp): string {
  const { nanos, offsetMinutes } = timestamp;
  const text = new Date(localMs(timestamp, offsetMinutes)).toISOString().slice(0, 19);
  const fraction = String(nanos - toWholeSeconds(nanos) * nanosPerSecond)
    .padStart(9, '0')
    .replace(/0+$/u, '');
  return `${text}${fraction === '' ? '' : `.${fraction}`}${offsetText(offsetMinutes)}`;
}

/**
 * Parses a duration such as `1h30m` or `-1.5s`. Returns undefined if the text is invalid or the duration exceeds about
 * 290 years.
 */
export function parseDuration(text: string): Duration | undefined {
  const [, sign, rest = ''] = /^([+-]?)(.*)$/su.exec(text) ?? [];
  if (rest === '0') return { kind: 'duration', nanos: 0n };
  if (!/^(?:(?:\d+(?:\.\d*)?|\.\d+)(?:ns|us|µs|μs|ms|s|m|h))+$/u.test(rest)) return undefined;
  let nanos = 0n;
  for (const [, whole = '', fraction = '', unit = ''] of rest.matchAll(/(\d*)(?:\.(\d*))?([a-zµμ]+)/gu)) {
    const scale = units[unit] ?? 0n;
    nanos += BigInt(`0${whole}`) * scale + (BigInt(`0${fraction}`) * scale) / 10n ** BigInt(fraction.length);
  }
  const signed = sign === '-' ? -nanos : nanos;
  return inInt64(signed) ? { kind: 'duration', nanos: signed } : undefined;
}

/** Formats a duration as a number of seconds, such as `5400s`. */
export function durationText({ nanos }: Duration): string {
  return `${plainText(Number(nanos / nanosPerSecond) + Number(nanos % nanosPerSecond) / 1e9)}s`;
}
