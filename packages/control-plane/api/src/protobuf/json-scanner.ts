/**
 * A cursor over the bytes of valid JSON, from which the protobuf encoder copies values. It builds no objects, and no
 * strings for text without escapes. It never reads past the end, but does not check the syntax.
 */
import { parseExactJson } from '@flotilla/base';
import type { WireWriter } from './wire-writer.ts';

const code = (character: string): number => character.charCodeAt(0);

/** The first bytes of JSON's values. */
export const starts = { object: code('{'), array: code('['), string: code('"'), null: code('n'), true: code('t') };

const [openBrace, openBracket, quote] = [starts.object, starts.array, starts.string];
const [closeBrace, closeBracket, backslash] = [code('}'), code(']'), code('\\')];
const [space, comma, colon, zero, nine] = [code(' '), code(','), code(':'), code('0'), code('9')];

/** The length from which a native search for the end of a string is faster than a loop. */
const longStringBytes = 96;
/** Any integer with this many digits is below 2^53. */
const safeDigits = 15;

interface KnownKey<T> {
  readonly name: Uint8Array;
  readonly value: T;
  /** The next key with the same place in the table. */
  readonly next: KnownKey<T> | undefined;
}

/** A hash table in which a key is found without making a string of it. The hash is the low bits of the first letter. */
export type KeyTable<T> = readonly (KnownKey<T> | undefined)[];

const initialMask = 31;

export function createKeyTable<T>(entries: readonly (readonly [string, T])[]): KeyTable<T> {
  const table = Array.from<unknown, KnownKey<T> | undefined>({ length: initialMask + 1 }, () => undefined);
  for (const [name, value] of entries.toReversed()) {
    const place = code(name) & initialMask;
    table[place] = { name: Buffer.from(name), value, next: table[place] };
  }
  return table;
}

export class JsonScanner {
  readonly #json: Buffer;
  #at = 0;
  /** Whether the string that was passed last has a backslash. */
  #hasEscapes = false;

  constructor(json: Buffer) {
    this.#json = json;
  }

  /** Moves past white space, commas and colons, and returns the next byte without consuming it. */
  peek(): number {
    const json = this.#json;
    for (let at = this.#at; ; at++) {
      const byte = byteAt(json, at);
      if (byte > colon || (byte > space && byte !== comma && byte !== colon)) {
        this.#at = at;
        return byte;
      }
    }
  }

  /** Enters the next value if it begins with `start`. Otherwise skips it, and returns false. */
  enter(start: number): boolean {
    if (this.peek() !== start) {
      this.skip();
      return false;
    }
    this.#at++;
    return true;
  }

  /** Returns true if the current object or array has another member. Otherwise leaves it. */
  hasMore(): boolean {
    const byte = this.peek();
    if (byte !== closeBrace && byte !== closeBracket) return true;
    this.#at++;
    return false;
  }

  /** Consumes the key at the cursor, and returns its value in `keys`. */
  takeKey<T>(keys: KeyTable<T>): T | undefined {
    const json = this.#json;
    const at = this.#at + 1;
    for (let key = keys[(json[at] ?? 0) & initialMask]; key !== undefined; key = key.next) {
      const { name } = key;
      if (json[at + name.length] !== quote) continue;
      let index = 0;
      while (index < name.length && json[at + index] === name[index]) index++;
      if (index < name.length) continue;
      this.#at = at + index + 1;
      return key.value;
    }
    this.skip();
    return undefined;
  }

  skip(): void {
    const first = this.peek();
    if (first === quote) this.#at = this.#stringEnd(this.#at);
    else if (first === openBrace || first === openBracket) this.#at = this.#containerEnd(this.#at);
    else while (isInWord(byteAt(this.#json, this.#at))) this.#at++;
  }

  /** Consumes the next value, and returns it parsed. */
  value(): unknown {
    const first = this.peek();
    const start = this.#at;
    this.skip();
    if (first === quote && !this.#hasEscapes) return this.#json.toString('utf8', start + 1, this.#at - 1);
    return this.#digits(start) ?? parseExactJson(this.#json.toString('utf8', start, this.#at));
  }

  /** Consumes the next value, and writes its text with a length prefix. A value that is no string counts as empty. */
  copyString(writer: WireWriter): void {
    const isString = this.peek() === quote;
    const start = this.#at;
    const length = isString ? writer.shortText(this.#json, start + 1) : -1;
    if (length >= 0) return void (this.#at += length + 2);
    this.skip();
    if (!isString) writer.text('');
    else if (this.#hasEscapes) writer.text(JSON.parse(this.#json.toString('utf8', start, this.#at)) as string);
    else writer.bytes(this.#json, start + 1, this.#at - 1);
  }

  /** Consumes the next value, and writes its JSON with a length prefix. */
  copyJson(writer: WireWriter): void {
    this.peek();
    const start = this.#at;
    this.skip();
    writer.bytes(this.#json, start, this.#at);
  }

  /** Returns the number between `start` and the cursor, or undefined unless it is a small natural number. */
  #digits(start: number): number | undefined {
    if (this.#at - start > safeDigits) return undefined;
    let number = 0;
    for (let at = start; at < this.#at; at++) {
      const byte = byteAt(this.#json, at);
      if (byte < zero || byte > nine) return undefined;
      number = 10 * number + byte - zero;
    }
    return number;
  }

  /** Returns the offset after the string that opens at `start`. */
  #stringEnd(start: number): number {
    const json = this.#json;
    this.#hasEscapes = false;
    for (let at = start + 1; ; at++) {
      if (at - start === longStringBytes) at = this.#plainTextEnd(at);
      const byte = byteAt(json, at);
      if (byte === quote) return at + 1;
      if (byte !== backslash) continue;
      this.#hasEscapes = true;
      at++;
    }
  }

  /** Returns the offset of the next quote or backslash. */
  #plainTextEnd(start: number): number {
    const end = this.#json.indexOf(quote, start);
    const escape = this.#json.subarray(start, end).indexOf(backslash);
    return escape < 0 ? end : start + escape;
  }

  #containerEnd(start: number): number {
    const json = this.#json;
    for (let at = start, depth = 0; ;) {
      const byte = byteAt(json, at);
      at = byte === quote ? this.#stringEnd(at) : at + 1;
      if (byte === openBrace || byte === openBracket) depth++;
      else if ((byte === closeBrace || byte === closeBracket) && --depth === 0) return at;
    }
  }
}

function byteAt(json: Buffer, at: number): number {
  const byte = json[at];
  if (byte === undefined) throw new SyntaxError('unexpected end of JSON');
  return byte;
}

/** Returns true for a byte of a number, `true`, `false` or `null`. */
function isInWord(byte: number): boolean {
  return byte > space && byte !== comma && byte !== closeBrace && byte !== closeBracket;
}
