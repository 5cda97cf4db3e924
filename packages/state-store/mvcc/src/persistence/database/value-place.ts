/**
 * Defines the location of a value in a value file, and the LevelDB rows that store such locations:
 *
 *   0xfe + key of the row    u64 number of the value file   u64 offset   u32 length
 *
 * No ordinary row key begins with 0xfe, so a database without value files is a plain LevelDB database.
 */
import { assert } from '@flotilla/base';
import { readUint32, readUint64, writeUint32, writeUint64 } from '../../encoding/bytes.ts';
import type { KeyRange } from './level-database.ts';
import { stateDamaged } from '../format/rows.ts';
import type { Row } from './state-database.ts';

/** The location of a value: a byte range in a value file. */
export interface ValuePlace {
  /** The number of the value file. */
  readonly file: number;
  readonly offset: number;
  readonly length: number;
}

export function valueEndOffset({ offset, length }: ValuePlace): number {
  return offset + length;
}

const placePrefix = 0xfe;
const encodedBytes = 20;

/** The key range of the ordinary rows, whose values are stored in LevelDB itself. */
export const ownRows: KeyRange = { gte: Buffer.of(0), lt: Buffer.of(placePrefix) };
/** The key range of the rows that store the locations of values in value files. */
export const placeRows: KeyRange = { gte: Buffer.of(placePrefix), lt: Buffer.of(placePrefix + 1) };

/** Returns the LevelDB key under which the location of a row's value is stored. */
export function placeKey(key: Uint8Array): Uint8Array {
  assert((key[0] ?? 0) < placePrefix, 'the key of a row begins with a letter');
  const prefixed = new Uint8Array(key.length + 1);
  prefixed[0] = placePrefix;
  prefixed.set(key, 1);
  return prefixed;
}

export function encodePlace({ file, offset, length }: ValuePlace): Uint8Array {
  const bytes = new Uint8Array(encodedBytes);
  writeUint64(bytes, 0, file);
  writeUint64(bytes, 8, offset);
  writeUint32(bytes, 16, length);
  return bytes;
}

/** A row's key and the location of its value in a value file. */
export interface PlacedRow {
  readonly key: Uint8Array;
  readonly place: ValuePlace;
}

/**
 * Decodes the location of a value.
 * @throws OperatingError `STATE_DAMAGED` if the encoding has the wrong length
 */
export function decodePlace(value: Uint8Array): ValuePlace {
  if (value.length !== encodedBytes) throw stateDamaged('a value pointer has the wrong length');
  return { file: readUint64(value, 0), offset: readUint64(value, 8), length: readUint32(value, 16) };
}

/**
 * Decodes a LevelDB row that stores a value's location into the original row key and that location.
 * @throws OperatingError `STATE_DAMAGED` if the location is malformed
 */
export function decodePlacedRow({ key, value }: Row): PlacedRow {
  return { key: key.subarray(1), place: decodePlace(value) };
}
