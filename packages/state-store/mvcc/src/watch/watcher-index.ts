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

/** Keeps the watchers of each filter apart, so that an event costs nothing for those that don't want its type. */
export class WatcherIndex {
  readonly #ofAll = new KeyIndex();
  readonly #ofPuts = new KeyIndex();
  readonly #ofDeletes = new KeyIndex();

  /** True if no watcher wants any event. */
  get isEmpty(): boolean {
    return this.#ofAll.isEmpty && this.#ofPuts.isEmpty && this.#ofDeletes.isEmpty;
  }

  add(watcher: Watcher): void {
    this.#indexFor(watcher)?.add(watcher);
  }

  remove(watcher: Watcher): void {
    this.#indexFor(watcher)?.remove(watcher);
  }

  /** Returns the classes that want a change, grouped by interval. */
  match({ key, isTombstone }: { readonly key: Uint8Array; readonly isTombstone: boolean }): readonly Classes[] {
    const filtered = isTombstone ? this.#ofDeletes : this.#ofPuts;
    const found = this.#ofAll.match(key);
    return filtered.isEmpty ? found : found.concat(filtered.match(key));
  }

  #indexFor({ options: { wantsPuts, wantsDeletes } }: Watcher): KeyIndex | undefined {
    if (wantsPuts) return wantsDeletes ? this.#ofAll : this.#ofPuts;
    return wantsDeletes ? this.#ofDeletes : undefined;
  }
}

type Classes = readonly WatcherClass[];

class KeyIndex {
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

  match(key: Uint8Array): readonly Classes[] {
    const text = bytesToText(key);
    const found = this.#ranges.find(text);
    const point = this.#points.size > 0 ? this.#points.get(text) : undefined;
    if (point) found.push(point);
    return found;
  }
}

function classFor(classes: WatcherClass[], { options }: Watcher): WatcherClass {
  const { interval, wantsPuts, wantsDeletes, wantsPrevious } = options;
  const found = classes.find((one) => one.wantsPrevious === wantsPrevious);
  if (found) return found;
  const made = { interval, wantsPuts, wantsDeletes, wantsPrevious, members: new Set<Watcher>() };
  classes.push(made);
  return made;
}
