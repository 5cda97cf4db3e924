/**
 * A JSON value that a JSON patch changes in place: places are named by JSON pointers (RFC 6901), changes are those of
 * RFC 6902. Each change returns false, and changes nothing, when its place is not there.
 *
 * Kubernetes allows three things more than the RFC, and its users rely on them: `replace` of an absent key adds the
 * key, `test` takes an absent key for null, and a negative index counts from the end of its list.
 *
 * The cost of a change is bounded by its size, with two exceptions, which have limits of their own: copies can double
 * the document each time, and an item that is put into a long list moves all behind it.
 */
import { isRecord } from '@flotilla/base';
import { deepEqual } from '../object-rules.ts';
import { jsonMaxDepth } from '../schema/parse-json.ts';
import { unprocessable } from '../status.ts';

/** The most bytes that all copies of a patch may add together, as in Kubernetes. */
export const copiedMaxBytes = 3 * 1024 * 1024;
/** List items that all operations of a patch may move together: 10,000 operations on a list of 5,000 items stay below. */
export const movedMaxItems = 50_000_000;

interface Place {
  readonly parent: unknown;
  readonly key: string;
}

/** Returns the index that a key names among so many places; -1 if it names none. */
function indexAmong(count: number, key: string): number {
  if (!/^(?:0|-?[1-9][0-9]*)$/u.test(key)) return -1;
  const index = key.startsWith('-') ? count + Number(key) : Number(key);
  return index >= 0 && index < count ? index : -1;
}

function valueAt({ parent, key }: Place): unknown {
  if (Array.isArray(parent)) return parent[indexAmong(parent.length, key)];
  return isRecord(parent) && Object.hasOwn(parent, key) ? parent[key] : undefined;
}

/** Also for the key `__proto__`, which a plain assignment would take for something else. */
function setKey(object: object, key: string, value: unknown): void {
  Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
}

function isWithinDepth(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return true;
  return depth > 0 && Object.values(value).every((inner) => isWithinDepth(inner, depth - 1));
}

/** @throws ApiError when moves have nested the values too deeply. */
function checkDepth(value: unknown): void {
  if (!isWithinDepth(value, jsonMaxDepth)) throw unprocessable('exceeded max depth');
}

export class JsonDocument {
  readonly #holder: { readonly root: unknown };
  #copiedBytes = 0;
  #movedItems = 0;

  /** `value` stays as it is. */
  constructor(value: unknown) {
    this.#holder = { root: structuredClone(value) };
  }

  /** The present value. @throws ApiError when it is nested too deep. */
  get value(): unknown {
    checkDepth(this.#holder.root);
    return this.#holder.root;
  }

  add(path: string, value: unknown): boolean {
    return this.#insert(this.#placeOf(path), structuredClone(value));
  }

  remove(path: string): boolean {
    const place = this.#placeOf(path);
    const { parent, key } = place;
    if (valueAt(place) === undefined) return false;
    if (Array.isArray(parent)) this.#splice(parent, indexAmong(parent.length, key), 1);
    else Reflect.deleteProperty(parent as object, key);
    return true;
  }

  replace(path: string, value: unknown): boolean {
    const place = this.#placeOf(path);
    const { parent, key } = place;
    if (!Array.isArray(parent)) return this.#insert(place, structuredClone(value));
    if (valueAt(place) === undefined) return false;
    parent[indexAmong(parent.length, key)] = structuredClone(value);
    return true;
  }

  /** A value can't be moved into itself: once it is removed, that place is gone. */
  move(from: string, path: string): boolean {
    const value = valueAt(this.#placeOf(from));
    return this.remove(from) && this.#insert(this.#placeOf(path), value);
  }

  /** @throws ApiError when all copies together are too large. */
  copy(from: string, path: string): boolean {
    const value = valueAt(this.#placeOf(from));
    if (value === undefined) return false;
    checkDepth(value);
    const text = JSON.stringify(value);
    this.#copiedBytes += Buffer.byteLength(text);
    if (this.#copiedBytes > copiedMaxBytes) {
      throw unprocessable(
        `Unable to complete the copy, the accumulated size increase of copy is ${this.#copiedBytes}, exceeding the limit ${copiedMaxBytes}`,
      );
    }
    return this.#insert(this.#placeOf(path), JSON.parse(text));
  }

  equals(path: string, value: unknown): boolean {
    const place = this.#placeOf(path);
    return deepEqual(isRecord(place.parent) ? (valueAt(place) ?? null) : valueAt(place), value);
  }

  #placeOf(pointer: string): Place {
    let place: Place = { parent: this.#holder, key: 'root' };
    for (const token of pointer.split('/').slice(1)) {
      place = { parent: valueAt(place), key: token.replaceAll('~1', '/').replaceAll('~0', '~') };
    }
    return place;
  }

  #insert({ parent, key }: Place, value: unknown): boolean {
    if (Array.isArray(parent)) {
      const index = key === '-' ? parent.length : indexAmong(parent.length + 1, key);
      if (index < 0) return false;
      this.#splice(parent, index, 0, value);
      return true;
    }
    if (!isRecord(parent)) return false;
    setKey(parent, key, value);
    return true;
  }

  /** @throws ApiError when all operations together move too many items. */
  #splice(list: unknown[], index: number, removed: 0 | 1, ...added: readonly unknown[]): void {
    this.#movedItems += list.length - index;
    if (this.#movedItems > movedMaxItems) {
      throw unprocessable(`the operations move more than ${movedMaxItems} items of lists`);
    }
    list.splice(index, removed, ...added);
  }
}
