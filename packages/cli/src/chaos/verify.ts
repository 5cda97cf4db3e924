/**
 * Verifies a chaos run by comparing the acknowledged writes with the contents of the store and with the events that a
 * watch delivered.
 */

/** A write that created one object, with the store revision at which it was committed. Each write has a unique name. */
export interface Write {
  readonly name: string;
  readonly revision: number;
}

export interface WriteHistory {
  readonly acknowledged: readonly Write[];
  /**
   * The writes that are in the store at the end of the batch. They may include unacknowledged writes whose responses were
   * lost.
   */
  readonly stored: readonly Write[];
  /** The watch's events, in the order of their arrival. */
  readonly events: readonly Write[];
}

/** The violations found by the verification. Each list holds the names of the writes that violated one guarantee. */
export interface Violations {
  /** Writes that were acknowledged but are not in the store at the acknowledged revision. */
  readonly lostWrites: readonly string[];
  /** Writes that were acknowledged or stored, but for which the watch delivered no event. */
  readonly missingEvents: readonly string[];
  readonly duplicateEvents: readonly string[];
  /** Writes whose watch event arrived after an event with the same or a later revision. */
  readonly reorderedEvents: readonly string[];
  /** Writes for which the watch delivered an event, but that were neither acknowledged nor stored at that revision. */
  readonly phantomEvents: readonly string[];
}

export interface Verification extends Violations {
  /** True if no guarantee was broken. */
  readonly ok: boolean;
  readonly acknowledgedWrites: number;
  readonly watchEvents: number;
}

export function verifyHistory({ acknowledged, stored, events }: WriteHistory): Verification {
  const happened = [...acknowledged, ...stored];
  const violations: Violations = {
    lostWrites: findLostWrites(acknowledged, stored).map(({ name }) => name),
    missingEvents: namesAbsentFrom(events, happened),
    ...orderViolations(events),
    phantomEvents: namesAbsentFrom(happened, events),
  };
  const ok = Object.values(violations).every((names: readonly string[]) => names.length === 0);
  return { ok, acknowledgedWrites: acknowledged.length, watchEvents: events.length, ...violations };
}

/**
 * Returns the acknowledged writes that are not stored, or that got the revision of an earlier one. The writers of
 * `test/chaos/cluster` use this check too, and read back only names.
 */
export function findLostWrites(acknowledged: readonly Write[], stored: readonly (Write | string)[]): readonly Write[] {
  const keys = new Set(stored.map((one) => (typeof one === 'string' ? one : writeKey(one))));
  const revisions = new Set<number>();
  return acknowledged.filter((write) => {
    const isRepeated = revisions.has(write.revision);
    revisions.add(write.revision);
    return isRepeated || !(keys.has(writeKey(write)) || keys.has(write.name));
  });
}

/** Combines the results of two batches of writes. */
export function addVerifications(a: Verification, b: Verification): Verification {
  const join = (field: keyof Violations): readonly string[] => [...a[field], ...b[field]];
  return {
    ok: a.ok && b.ok,
    acknowledgedWrites: a.acknowledgedWrites + b.acknowledgedWrites,
    watchEvents: a.watchEvents + b.watchEvents,
    lostWrites: join('lostWrites'),
    missingEvents: join('missingEvents'),
    duplicateEvents: join('duplicateEvents'),
    reorderedEvents: join('reorderedEvents'),
    phantomEvents: join('phantomEvents'),
  };
}

function writeKey({ name, revision }: Write): string {
  return `${name}@${revision}`;
}

function namesAbsentFrom(present: readonly Write[], expected: readonly Write[]): readonly string[] {
  const keys = new Set(present.map(writeKey));
  return [...new Set(expected.filter((write) => !keys.has(writeKey(write))).map(({ name }) => name))];
}

function orderViolations(events: readonly Write[]): Pick<Violations, 'duplicateEvents' | 'reorderedEvents'> {
  const seen = new Set<string>();
  const duplicateEvents: string[] = [];
  const reorderedEvents: string[] = [];
  let highest = 0;
  for (const event of events) {
    if (seen.has(writeKey(event))) duplicateEvents.push(event.name);
    else if (event.revision <= highest) reorderedEvents.push(event.name);
    seen.add(writeKey(event));
    highest = Math.max(highest, event.revision);
  }
  return { duplicateEvents, reorderedEvents };
}
