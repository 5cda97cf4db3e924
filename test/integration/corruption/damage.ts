/** Ways to damage a file on disk: flipping a bit, truncating the file, or deleting it. */
import { readFile, readdir, rm, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

export interface Damage {
  /** A short description for test output, such as `flip 4097 ^ 8`, `truncate 100` or `delete`. */
  readonly name: string;
  readonly apply: (path: string) => Promise<void>;
}

/** Returns the paths of all files under a directory, relative to it and sorted. */
export async function filesUnder(directory: string): Promise<readonly string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  const paths = entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name));
  return paths.map((path) => path.slice(directory.length + 1)).sort();
}

/**
 * Returns the damages to try on a file of `size` bytes: at the structural boundaries of the file formats, and at `more`
 * random offsets.
 * @param random returns a random number in [0, 1)
 */
export function enumerateDamages(
  size: number,
  { random, more, contentEnd }: { readonly random: () => number; readonly more: number; readonly contentEnd: number },
): readonly Damage[] {
  const seams = [0, 9, 33, 79, 4096, 4104, 8192, 12_288, 12_296, contentEnd - 1, contentEnd - 9, size - 1];
  const drawn = Array.from({ length: more }, () => Math.floor(random() * contentEnd));
  const offsets = [...new Set([...seams, ...drawn])].filter((offset) => offset >= 0 && offset < size);
  const lengths = [...new Set([0, 1, 12_288, contentEnd - 1, contentEnd - 60, ...drawn.slice(0, more / 2)])].filter(
    (length) => length >= 0 && length < size,
  );
  return [...offsets.map((offset) => flip(offset, 1 << Math.floor(8 * random()))), ...lengths.map(cut), deletion];
}

export const deletion: Damage = { name: 'delete', apply: (path) => rm(path) };

export function cut(length: number): Damage {
  return { name: `truncate ${length}`, apply: (path) => truncate(path, length) };
}

/**
 * Returns a damage that flips bits in the byte at `offset`.
 * @param mask the bits to flip
 */
export function flip(offset: number, mask: number): Damage {
  return {
    name: `flip ${offset} ^ ${mask}`,
    async apply(path) {
      const content = await readFile(path);
      content[offset] = (content[offset] ?? 0) ^ mask;
      await writeFile(path, content);
    },
  };
}

/**
 * Returns a one-bit corruption for a LevelDB table whose first key is short, and an empty list for other tables. The
 * corruption makes the key's length less than eight. LevelDB never writes such a length, because it appends eight bytes
 * to each key, and it aborts the process when it reads one.
 *
 * The length byte is found after a zero byte, because a first key has a shared prefix length of 0. The first eight
 * bytes are searched, because a compressed block starts with its length and a tag.
 */
export function shortKeyDamages(table: Uint8Array): readonly Damage[] {
  const at = table.subarray(0, 8).findIndex((byte, i) => byte === 0 && table[i + 1]! >= 8 && table[i + 1]! < 16);
  return at === -1 ? [] : [flip(at + 1, 8)];
}

/** Returns the offset just after the last non-zero byte. */
export function findContentEnd(content: Uint8Array): number {
  let end = content.length;
  while (end > 0 && content[end - 1] === 0) end--;
  return end;
}
