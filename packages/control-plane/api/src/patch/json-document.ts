/**
 * A mutable JSON document to which the operations of a JSON patch (RFC 6902) are applied. Locations are JSON pointers
 * (RFC 6901). An operation returns false if its location does not exist. A failed operation changes nothing, except
 * that `move` may already have removed its source.
 *
 * Kubernetes allows three things that the RFC does not, and users rely on them: `replace` of a missing key adds the
 * key, `test` treats a missing key as null, and a negative index counts from the end of the list.
 *
 * The cost of an operation is bounded by its size, with two exceptions that have separate limits: each `copy` can
 * double the size of the document, and an insertion into a long list shifts all later items.
 */
import { isRecord, parseExactJson, stringifyExactJson } from '@flotilla/base';
import { deepEqual } from '../object-rules.ts';
import { jsonMaxDepth } from '../schema/parse-json.ts';
import { unprocessable } from '../status.ts';

/** Maximum total number of bytes that the `copy` operations of one patch may add, as in Kubernetes. */
export const copiedMaxBytes = 3 * 1024 * 1024;
/**
 * Maximum total number of list items that the insertions and removals of one patch may shift. The limit allows 10,000
 * operations on a list of 5,000 items.
 */
export const movedMaxItems = 50_000_000;

interface Place {
  readonly parent: unknown;
  readonly key: string;
}

/**
 * Parses a JSON pointer token as an index into a list of `count` items. Returns -1 if the token is not an index or is
 * out of range.
 */
function indexAmong(count: number, key: string): number {
  if (!/^(?:0|-?[1-9][0-9]*)$/u.test(key)) return -1;
  const index = key.startsWith('-') ? count + Number(key) : Number(key);
  return index >= 0 && index < count ? index : -1;
}

function valueAt({ parent, key }: Place): unknown {
  if (Array.isArray(parent)) return parent[indexAmong(parent.length, key)];
  return isRecord(parent) && Object.hasOwn(parent, key) ? parent[key] : undefined;
}

/**
 * Sets an own property. Unlike plain assignment, this is safe for the key `__proto__`, which would otherwise change the
 * prototype.
 */
function setKey(object: object, key: string, value: unknown): void {
  Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
}

function isWithinDepth(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return true;
  return depth > 0 && Object.values(value).every((inner) => isWithinDepth(inner, depth - 1));
}

/**
 * Checks the nesting depth of a value, which `move` operations can increase.
 * @throws ApiError if the value is nested too deeply.
 */
function checkDepth(value: unknown): void {
  if (!isWithinDepth(value, jsonMaxDepth)) throw unprocessable('exceeded max depth');
}

export class JsonDocument {
  readonly #holder: { readonly root: unknown };
  #copiedBytes = 0;
  #movedItems = 0;

  /** Clones `value`, so the caller's value is never modified. */
  constructor(value: unknown) {
    this.#holder = { root: structuredClone(value) };
  }

  /**
   * The current value of the document.
   * @throws ApiError if the value is nested too deeply.
   */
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

  /**
   * Moves the value at `from` to `path`. Moving a value into one of its own children fails, because the target no
   * longer exists once the source is removed.
   */
  move(from: string, path: string): boolean {
    const value = valueAt(this.#placeOf(from));
    return this.remove(from) && this.#insert(this.#placeOf(path), value);
  }

  /**
   * Copies the value at `from` to `path`.
   * @throws ApiError if the total size of all copies exceeds `copiedMaxBytes`.
   */
  copy(from: string, path: string): boolean {
    const value = valueAt(this.#placeOf(from));
    if (value === undefined) return false;
    checkDepth(value);
    const text = stringifyExactJson(value);
    this.#copiedBytes += Buffer.byteLength(text);
    if (this.#copiedBytes > copiedMaxBytes) {
      throw unprocessable(
        `Unable to complete the copy, the accumulated size increase of copy is ${this.#copiedBytes}, exceeding the limit ${copiedMaxBytes}`,
      );
    }
    return this.#insert(this.#placeOf(path), parseExactJson(text));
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

  /**
   * Inserts or removes a list item, and counts the items that are shifted.
   * @throws ApiError if the patch has shifted more than `movedMaxItems` items in total.
   */
  #splice(list: unknown[], index: number, removed: 0 | 1, ...added: readonly unknown[]): void {
    this.#movedItems += list.length - index;
    if (this.#movedItems > movedMaxItems) {
      throw unprocessable(`the operations move more than ${movedMaxItems} items of lists`);
    }
    list.splice(index, removed, ...added);
  }
}
