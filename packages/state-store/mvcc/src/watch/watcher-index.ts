/**
 * An index that finds the watchers of a key. Watchers of a single key are in a map, and watchers of key ranges are in an
 * interval tree. Watchers with the same interval and options form a _class_, which is visited once.
 */
import { bytesToText } from '../encoding/bytes.ts';
import type { Interval } from '../requests/interval.ts';
import { IntervalTree, toTextInterval } from '../requests/interval-tree.ts';
import type { Watcher } from './watcher.ts';

/** A group of watchers with the same interval and options, which therefore receive identical events. */
export interface WatcherClass {
  readonly interval: Interval;
  readonly wantsPuts: boolean;
  readonly wantsDeletes: boolean;
  readonly wantsPrevious: boolean;
  readonly members: Set<Watcher>;
}

export class WatcherIndex {
  readonly #points = new Map<string, WatcherClass[]>();
  readonly #ranges = new IntervalTree<WatcherClass[]>();

  get isEmpty(): boolean {
    return this.#points.size === 0 && this.#ranges.isEmpty;
  }

  add(watcher: Watcher): void {
    const { interval } = watcher.options;
    const text = toTextInterval(interval);
    let classes = interval.isPoint ? this.#points.get(text.start) : this.#ranges.get(text);
    if (!classes) {
      classes = [];
      if (interval.isPoint) this.#points.set(text.start, classes);
      else this.#ranges.add(text, classes);
    }
    classFor(classes, watcher).members.add(watcher);
  }

  remove(watcher: Watcher): void {
    const { interval } = watcher.options;
    const text = toTextInterval(interval);
    const classes = (interval.isPoint ? this.#points.get(text.start) : this.#ranges.get(text)) ?? [];
    for (const { members } of classes) members.delete(watcher);
    if (classes.some(({ members }) => members.size > 0)) return;
    if (interval.isPoint) this.#points.delete(text.start);
    else this.#ranges.delete(text);
  }

  /** Returns the classes whose interval contains `key`, grouped by interval. */
  match(key: Uint8Array): readonly (readonly WatcherClass[])[] {
    const text = bytesToText(key);
    const found = this.#ranges.find(text);
    const point = this.#points.size > 0 ? this.#points.get(text) : undefined;
    if (point) found.push(point);
    return found;
  }
}

function classFor(classes: WatcherClass[], { options }: Watcher): WatcherClass {
  const { interval, wantsPuts, wantsDeletes, wantsPrevious } = options;
  const found = classes.find(
    (one) => one.wantsPuts === wantsPuts && one.wantsDeletes === wantsDeletes && one.wantsPrevious === wantsPrevious,
  );
  if (found) return found;
  const made = { interval, wantsPuts, wantsDeletes, wantsPrevious, members: new Set<Watcher>() };
  classes.push(made);
  return made;
}
