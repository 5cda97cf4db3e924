/**
 * Keeps the versions of a large collection in a fifth of their memory. Objects of one kind differ in a few names, addresses and times, so
 * a packed version has only the differences from a base. JSON is cut at its quotes, and compared with a base of as many pieces:
 *
 *     base     {"name":"web-1","phase":"Running"}
 *     version  {"name":"web-2","phase":"Running"}     packed: 3"web-2
 *
 * Any bytes come back as they were; only the gain depends on their being JSON.
 */
import { createBoundedMap } from '@flotilla/base';
import type { Version } from './version.ts';

type Pieces = readonly string[];

const separator = '"';
/** A version that would keep more than this share of its size stays as it is, and becomes a base. */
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
  readonly #base: Pieces;
  /** The index and the text of each piece that differs. */
  readonly #changes: string;

  constructor({ key, revision, apiVersion, labels, fields, bytes }: Version, base: Pieces, changes: string) {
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
    const pieces = [...this.#base];
    const changes = this.#changes.split(separator);
    for (let at = 1; at < changes.length; at += 2) pieces[Number(changes[at - 1])] = changes[at] ?? '';
    return Buffer.from(pieces.join(separator), 'latin1');
  }
}

/** The length of a version's bytes. A packed version is not unpacked for it. */
export function sizeOfVersion(version: Version): number {
  return version instanceof PackedVersion ? version.size : version.bytes.length;
}

/** Returns a function that packs the versions of one kind, where that pays. */
export function createPacker(): (version: Version) => Version {
  const bases = createBoundedMap<number, Pieces>(basesMax);
  return (version) => {
    if (version instanceof PackedVersion || version.isOutdated || version.bytes.length > versionMaxBytes)
      return version;
    const pieces = version.bytes.toString('latin1').split(separator);
    const base = bases.get(pieces.length);
    const changes = base && changesOf(pieces, base);
    if (base && changes !== undefined && changes.length <= packedShareMax * version.bytes.length)
      return new PackedVersion(version, base, changes);
    bases.set(pieces.length, pieces);
    return version;
  };
}

function changesOf(pieces: Pieces, base: Pieces): string {
  const changes: (number | string)[] = [];
  pieces.forEach((piece, index) => piece !== base[index] && changes.push(index, piece));
  return changes.join(separator);
}
