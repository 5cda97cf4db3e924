/**
 * An index that finds the watchers of a key. Watchers of a single key are in a map. Watchers of key ranges are grouped
 * by range, so a thousand watchers of one prefix need only one comparison. Watchers with the same range and options
 * form a _class_, which is visited once.
 */
import { bytesToText } from '../encoding/bytes.ts';
import { type Interval, intervalContains } from '../requests/interval.ts';
import type { Watcher } from './watcher.ts';

/** A group of watchers with the same interval and options, which therefore receive identical events. */
export interface WatcherClass {
  readonly wantsPuts: boolean;
  readonly wantsDeletes: boolean;
  readonly wantsPrevious: boolean;
  readonly members: Set<Watcher>;
}

interface Group {
  readonly interval: Interval;
  readonly classes: WatcherClass[];
}

export class WatcherIndex {
  readonly #points = new Map<string, Group>();
  readonly #ranges = new Map<string, Group>();

  get isEmpty(): boolean {
    return this.#points.size === 0 && this.#ranges.size === 0;
  }

  add(watcher: Watcher): void {
    const { interval } = watcher.options;
    const { groups, name } = this.#placeOf(interval);
    let group = groups.get(name);
    if (!group) {
      group = { interval, classes: [] };
      groups.set(name, group);
    }
    classFor(group, watcher).members.add(watcher);
  }

  remove(watcher: Watcher): void {
    const { groups, name } = this.#placeOf(watcher.options.interval);
    const group = groups.get(name);
    if (!group) return;
    for (const { members } of group.classes) members.delete(watcher);
    if (group.classes.every(({ members }) => members.size === 0)) groups.delete(name);
  }

  /**
   * Calls `visit` for each group of identical watchers (a `WatcherClass`) whose interval contains `key`. Watchers may
   * be removed during the visit.
   */
  match(key: Uint8Array, visit: (watchers: WatcherClass) => void): void {
    if (this.#points.size > 0) this.#points.get(bytesToText(key))?.classes.forEach(visit);
    for (const { interval, classes } of this.#ranges.values()) {
      if (intervalContains(interval, key)) classes.forEach(visit);
    }
  }

  #placeOf(interval: Interval): { readonly groups: Map<string, Group>; readonly name: string } {
    return { groups: interval.isPoint ? this.#points : this.#ranges, name: nameOf(interval) };
  }
}

function classFor({ classes }: Group, { options }: Watcher): WatcherClass {
  const { wantsPuts, wantsDeletes, wantsPrevious } = options;
  const found = classes.find(
    (one) => one.wantsPuts === wantsPuts && one.wantsDeletes === wantsDeletes && one.wantsPrevious === wantsPrevious,
  );
  if (found) return found;
  const made = { wantsPuts, wantsDeletes, wantsPrevious, members: new Set<Watcher>() };
  classes.push(made);
  return made;
}

/**
 * Returns a unique map key for an interval. It includes the length of the start key, because keys may contain any byte,
 * including the separator.
 */
function nameOf({ start, end, isPoint }: Interval): string {
  if (isPoint) return bytesToText(start);
  return `${start.length}:${bytesToText(start)}${end ? `-${bytesToText(end)}` : ''}`;
}
