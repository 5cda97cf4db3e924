/**
 * Defines the watch cache's record of a change to one object. The event that a watcher receives depends on whether its
 * selector matched the object before and after the change:
 *
 * | matched before | matches now    | the watcher receives        |
 * | -------------- | -------------- | --------------------------- |
 * | no             | yes            | ADDED                       |
 * | yes            | yes            | MODIFIED                    |
 * | yes            | no, or deleted | DELETED with the last state |
 * | no             | no             | nothing                     |
 */
import { type Version, departedVersion } from './version.ts';

export type Selects = (version: Version) => boolean;

/** A watch event as it is delivered to one watcher. */
export interface WatchItem {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED';
  readonly version: Version;
  /** For a MODIFIED event, the version of the object before the change. */
  readonly previous?: Version | undefined;
}

export class CacheEvent {
  readonly revision: number;
  readonly previous: Version | undefined;
  readonly current: Version | undefined;
  #departed: Version | undefined;

  constructor(revision: number, previous: Version | undefined, current: Version | undefined) {
    this.revision = revision;
    this.previous = previous;
    this.current = current;
  }

  /**
   * Returns the object for a DELETED event: its last state, with this event's revision. The result is computed once and
   * shared by all watchers.
   */
  departed(last: Version): Version {
    this.#departed ??= departedVersion(last, this.revision);
    return this.#departed;
  }

  /**
   * Returns the watch event that a watcher with this selector receives for the change, or undefined if it receives
   * none.
   */
  seenBy(selects: Selects): WatchItem | undefined {
    const { previous, current } = this;
    const before = previous !== undefined && selects(previous);
    if (current && selects(current)) {
      return before ? { type: 'MODIFIED', version: current, previous } : { type: 'ADDED', version: current };
    }
    return before ? { type: 'DELETED', version: this.departed(previous) } : undefined;
  }
}
