/** The CEL accessor functions of timestamps and durations, such as `getHours`. */
import { memoizeRecent } from '@flotilla/base';
import { type Functions, memberOverload, type Overload } from './declaration.ts';
import * as types from '../types/type.ts';
import { localMs } from '../values/time.ts';
import { createFailure, type Failure, type Timestamp, type Value } from '../values/value.ts';
import { duration, string, timestamp } from './parameters.ts';

const maxZones = 100;
/** The work charged to the meter for looking up a time zone's offset, as a number of elements read. */
const zoneWork = 100;

/** Date formatters are expensive to create. */
const formatOf = memoizeRecent(
  maxZones,
  (timeZone: string) => new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' }),
);

/**
 * Returns the UTC offset in minutes at the given time. `zone` is a time zone name (`Europe/Berlin`) or an offset
 * (`-08:00`, `2:30`).
 */
function offsetOf(zone: string, { nanos }: Timestamp): number | Failure {
  const [, sign = '', hours = '', minutes = ''] = /^([+-]?)(\d+):(\d+)$/u.exec(zone) ?? [];
  if (Number(minutes) > 59) return createFailure(`timezone offset minutes out of range [0, 59]: ${zone}`);
  if (hours !== '') return (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
  if (zone === '' || zone === 'UTC') return 0;
  try {
    const name =
      formatOf(zone)
        .formatToParts(Number(nanos / 1_000_000n))
        .find(({ type }) => type === 'timeZoneName')?.value ?? '';
    const [, east, hour = '0', minute = '0'] = /([+-])(\d+):(\d+)/u.exec(name) ?? [];
    return (east === '-' ? -1 : 1) * (Number(hour) * 60 + Number(minute));
  } catch (error) {
    if (error instanceof RangeError) return createFailure(`unknown time zone ${zone}`);
    throw error;
  }
}

const dayMs = 86_400_000;

function dayOfYear(date: Date): number {
  const start = new Date(date);
  start.setUTCMonth(0, 1);
  return Math.round((date.getTime() - start.getTime()) / dayMs);
}

/** Declares the two overloads of a timestamp accessor: one for UTC, and one that takes a time zone as an argument. */
function part(read: (date: Date) => number): readonly Overload[] {
  const at = (time: Timestamp, offset: number | Failure): Value =>
    typeof offset === 'number' ? BigInt(read(new Date(localMs(time, offset)))) : offset;
  return [
    memberOverload({ takes: [timestamp], gives: types.int, run: ([time]) => at(time, 0) }),
    memberOverload({
      takes: [timestamp, string],
      gives: types.int,
      run([time, zone], meter) {
        meter.touch(zoneWork);
        return at(time, offsetOf(zone, time));
      },
    }),
  ];
}

const whole = (nanosPerUnit: bigint): Overload =>
  memberOverload({ takes: [duration], gives: types.int, run: ([{ nanos }]) => nanos / nanosPerUnit });

export const times: Functions = new Map([
  ['getFullYear', part((date) => date.getUTCFullYear())],
  ['getMonth', part((date) => date.getUTCMonth())],
  ['getDayOfYear', part(dayOfYear)],
  ['getDayOfMonth', part((date) => date.getUTCDate() - 1)],
  ['getDate', part((date) => date.getUTCDate())],
  ['getDayOfWeek', part((date) => date.getUTCDay())],
  ['getHours', [...part((date) => date.getUTCHours()), whole(3_600_000_000_000n)]],
  ['getMinutes', [...part((date) => date.getUTCMinutes()), whole(60_000_000_000n)]],
  ['getSeconds', [...part((date) => date.getUTCSeconds()), whole(1_000_000_000n)]],
  ['getMilliseconds', [...part((date) => date.getUTCMilliseconds()), whole(1_000_000n)]],
]);
