/**
 * Packs (delta-compresses) the cached objects of a large collection to about a fifth of their size. Objects of one kind
 * differ only in a few names, addresses and timestamps, so a packed version stores only its differences from a base
 * object. The JSON is split at its double quotes and compared with a base that has the same number of pieces:
 *
 *     base     {"name":"web-1","phase":"Running"}
 *     version  {"name":"web-2","phase":"Running"}     packed: 3"web-2
 *
 * Packing is lossless for any bytes. Only the compression ratio depends on the bytes being JSON.
 */
import { createBoundedMap } from '@flotilla/base';
import type { Version } from './version.ts';

type Pieces = readonly string[];

interface Base {
  readonly text: string;
  readonly pieces: Pieces;
  /** The position of each piece in `text`, which is split into pieces at its double quotes. */
  readonly starts: readonly number[];
}

const separator = '"';
/**
 * Maximum ratio of packed size to original size. An object version with a higher ratio stays unpacked, and becomes the
 * base against which later versions are delta-compressed.
 */
const packedShareMax = 0.4;
const basesMax = 64;
const versionMaxBytes = 64 * 1024;

class PackedVersion implements Version {
  readonly key: string;
  readonly revision: number;
  readonly apiVersion: string;
  readonly labels: Version['labels'];
  readonly fields: Version['fields'];
  readonly size: number;
  readonly #base: Base;
  /**
   * The differences from the base object. The JSON is split into pieces at its double quotes, and this holds the index
   * and text of each piece that differs, joined by `separator`.
   */
  readonly #changes: string;

  constructor({ key, revision, apiVersion, labels, fields, bytes }: Version, base: Base, changes: string) {
    this.key = key;
    this.revision = revision;
    this.apiVersion = apiVersion;
    this.labels = labels;
    this.fields = fields;
    this.size = bytes.length;
    this.#base = base;
    this.#changes = changes;
  }

  get bytes(): Buffer {
    const { text, pieces, starts } = this.#base;
    const changes = this.#changes.split(separator);
    let json = '';
    let copied = 0;
    for (let at = 1; at < changes.length; at += 2) {
      const index = Number(changes[at - 1]);
      const start = starts[index] ?? 0;
      json += text.slice(copied, start) + changes[at];
      copied = start + (pieces[index]?.length ?? 0);
    }
    return Buffer.from(json + text.slice(copied), 'latin1');
  }
}

/** Returns the unpacked size of an object version in bytes, without unpacking it. */
export function sizeOfVersion(version: Version): number {
  return version instanceof PackedVersion ? version.size : version.bytes.length;
}

/**
 * Returns a function that compresses the cached objects of one kind, by storing only their differences from a similar
 * object. That function returns its argument unchanged if compression would not save enough memory.
 */
export function createPacker(): (version: Version) => Version {
  const bases = createBoundedMap<number, Base>(basesMax);
  return (version) => {
    if (version instanceof PackedVersion || version.isOutdated || version.bytes.length > versionMaxBytes)
      return version;
    const text = version.bytes.toString('latin1');
    const pieces = text.split(separator);
    const base = bases.get(pieces.length);
    const changes = base && changesOf(pieces, base.pieces);
    if (base && changes !== undefined && changes.length <= packedShareMax * version.bytes.length)
      return new PackedVersion(version, base, changes);
    bases.set(pieces.length, { text, pieces, starts: startsOf(pieces) });
    return version;
  };
}

function startsOf(pieces: Pieces): readonly number[] {
  let next = 0;
  return pieces.map(({ length }) => {
    const start = next;
    next += length + separator.length;
    return start;
  });
}

function changesOf(pieces: Pieces, base: Pieces): string {
  const changes: (number | string)[] = [];
  pieces.forEach((piece, index) => piece !== base[index] && changes.push(index, piece));
  return changes.join(separator);
}
