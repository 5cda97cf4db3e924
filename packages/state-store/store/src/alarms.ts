/**
 * The replicated alarms: conditions of a member that an operator has to look at, and what they forbid. Entries raise and
 * disarm them, so that every member refuses the same entries.
 */
import { clampInteger, etcdserverpb, toId } from '@flotilla/wire';
import type { EntryType } from './requests/entry.ts';
import type { StoreErrorCode } from './requests/errors.ts';
import { putBytes } from './requests/quota.ts';

const { NONE, NOSPACE, CORRUPT } = etcdserverpb.AlarmType;

export interface Alarm {
  readonly memberId: bigint;
  readonly type: etcdserverpb.AlarmType;
}

/** An alarm that was raised or disarmed. */
export interface AlarmChange extends Alarm {
  readonly active: boolean;
}

export class AlarmTable {
  readonly #active = new Map<string, Alarm>();

  /** Returns the alarms of one type, or all alarms. Alarms of the same type are sorted by member. */
  list(type: etcdserverpb.AlarmType = NONE): readonly Alarm[] {
    const found = [...this.#active.values()].filter((alarm) => type === NONE || alarm.type === type);
    return found.sort((a, b) => a.type - b.type || (a.memberId < b.memberId ? -1 : 1));
  }

  has(type: etcdserverpb.AlarmType): boolean {
    for (const alarm of this.#active.values()) if (alarm.type === type) return true;
    return false;
  }

  get size(): number {
    return this.#active.size;
  }

  /** Raises an alarm. Returns whether it is new. */
  raise(alarm: Alarm): boolean {
    const isNew = !this.#active.has(nameOf(alarm));
    this.#active.set(nameOf(alarm), alarm);
    return isNew;
  }

  /** Disarms an alarm. Returns whether it was raised. */
  disarm(alarm: Alarm): boolean {
    return this.#active.delete(nameOf(alarm));
  }
}

function nameOf({ memberId, type }: Alarm): string {
  return `${type}/${memberId}`;
}

/** The alarm that a request names. */
export function requestedAlarm({ memberID, alarm }: etcdserverpb.AlarmRequest): Alarm {
  return { memberId: BigInt.asUintN(64, toId(memberID)), type: alarm };
}

/** Why an entry may not be applied while there are alarms; undefined when it may. */
export function forbiddenBy(alarms: AlarmTable, type: EntryType, body: Uint8Array): StoreErrorCode | undefined {
  if (alarms.size === 0) return undefined;
  if (alarms.has(CORRUPT) && changesData(type)) return 'corrupt';
  return alarms.has(NOSPACE) && needsSpace(type, body) ? 'noSpace' : undefined;
}

function changesData(type: EntryType): boolean {
  return type !== 'alarm' && type !== 'memberAttributes' && type !== 'leaseCheckpoint';
}

/** Whether an entry needs disk space. Deletes, compactions and revocations do not: they free space. */
function needsSpace(type: EntryType, body: Uint8Array): boolean {
  if (type === 'put' || type === 'leaseGrant') return true;
  return type === 'txn' && putBytes(etcdserverpb.TxnRequest.decode(body)) > 0;
}

/** Raises or disarms an alarm. Returns the alarms for the response. */
export function applyAlarm(
  alarms: AlarmTable,
  request: etcdserverpb.AlarmRequest,
  changed: (change: AlarmChange) => void,
): readonly Alarm[] {
  const { ACTIVATE, DEACTIVATE } = etcdserverpb.AlarmRequest.AlarmAction;
  const alarm = requestedAlarm(request);
  if (clampInteger(request.action) === ACTIVATE && alarm.type !== NONE) {
    if (alarms.raise(alarm)) changed({ ...alarm, active: true });
    return [alarm];
  }
  if (clampInteger(request.action) !== DEACTIVATE || !alarms.disarm(alarm)) return [];
  changed({ ...alarm, active: false });
  return [alarm];
}
