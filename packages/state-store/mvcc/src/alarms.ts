/**
 * The replicated table of alarms, and the requests that each alarm forbids. An alarm is a condition of a member, such
 * as NOSPACE, that needs an operator. Alarms are raised and disarmed through log entries, so that every member rejects
 * the same entries.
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

/** A change to an alarm. `active` is true if the alarm was raised, and false if it was disarmed. */
export interface AlarmChange extends Alarm {
  readonly active: boolean;
}

export class AlarmTable {
  readonly #active = new Map<string, Alarm>();

  /** Returns the active alarms of one type, or of all types by default, sorted by type and then by member ID. */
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

  /** Raises an alarm. Returns false if the alarm was already active. */
  raise(alarm: Alarm): boolean {
    const isNew = !this.#active.has(nameOf(alarm));
    this.#active.set(nameOf(alarm), alarm);
    return isNew;
  }

  /** Disarms an alarm. Returns false if the alarm was not active. */
  disarm(alarm: Alarm): boolean {
    return this.#active.delete(nameOf(alarm));
  }
}

function nameOf({ memberId, type }: Alarm): string {
  return `${type}/${memberId}`;
}

/** Returns the alarm that an AlarmRequest refers to. */
export function requestedAlarm({ memberID, alarm }: etcdserverpb.AlarmRequest): Alarm {
  return { memberId: BigInt.asUintN(64, toId(memberID)), type: alarm };
}

/** Returns the error code with which the active alarms reject an entry, or undefined if the entry may be applied. */
export function forbiddenBy(alarms: AlarmTable, type: EntryType, body: Uint8Array): StoreErrorCode | undefined {
  if (alarms.size === 0) return undefined;
  if (alarms.has(CORRUPT) && changesData(type)) return 'corrupt';
  return alarms.has(NOSPACE) && needsSpace(type, body) ? 'noSpace' : undefined;
}

function changesData(type: EntryType): boolean {
  return type !== 'alarm' && type !== 'memberAttributes' && type !== 'leaseCheckpoint';
}

/**
 * Returns true if an entry needs more disk space. Deletes, compactions and lease revocations do not, because they free
 * space.
 */
function needsSpace(type: EntryType, body: Uint8Array): boolean {
  if (type === 'put' || type === 'leaseGrant') return true;
  return type === 'txn' && putBytes(etcdserverpb.TxnRequest.decode(body)) > 0;
}

/** Applies an AlarmRequest that raises or disarms an alarm. Returns the alarms to list in the response. */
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
