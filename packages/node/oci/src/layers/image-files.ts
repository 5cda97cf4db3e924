/** Reads a file of an unpacked image without mounting it. Symlinks stay inside the image. */
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { maxSymlinks, splitEntryPath } from './entries.ts';

const fileMaxBytes = 16 << 20;

/**
 * Returns the text of a regular file in an image, or an empty string if the image has no such file or it is larger than
 * 16 MiB.
 * @param layers the directories of the unpacked layers, starting with the lowest
 */
export function readImageFile(layers: readonly string[], path: string): string {
  const pending = splitEntryPath(path).reverse();
  /**
   * A stack with one element for the root and for each directory entered so far. Each element lists the layer
   * directories that overlayfs would merge at that path, highest layer first.
   */
  const merged = [layers.toReversed()];
  let followed = 0;
  for (let part = pending.pop(); part !== undefined; part = pending.pop()) {
    if (part === '..') {
      if (merged.length > 1) merged.pop();
      continue;
    }
    const found = (merged.at(-1) ?? []).flatMap((directory) => {
      const stats = lstatSync(join(directory, part), { throwIfNoEntry: false });
      return stats ? { path: join(directory, part), stats } : [];
    });
    const [top] = found;
    if (top?.stats.isDirectory() === true) {
      const hiding = found.findIndex(({ stats }) => !stats.isDirectory());
      merged.push(found.slice(0, hiding === -1 ? undefined : hiding).map((one) => one.path));
    } else if (top?.stats.isSymbolicLink() === true && (followed += 1) <= maxSymlinks) {
      const target = readlinkSync(top.path);
      if (target.startsWith('/')) merged.length = 1;
      pending.push(...splitEntryPath(target).reverse());
    } else {
      const isReadable = pending.length === 0 && top?.stats.isFile() === true && top.stats.size <= fileMaxBytes;
      return isReadable ? readFileSync(top.path, 'utf8') : '';
    }
  }
  return '';
}
