/**
 * Writes and reads the list of owners for the files that can't record their own, such as symlinks
 * (`layers/recorded-owners.ts`). It alternates absolute paths and owners, and each ends with NUL.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { type Owner, formatOwner, parseOwner, takesAttributes } from '../../layers/recorded-owners.ts';
import { type TreeEntry, walkTree } from './tree.ts';

/** @param trees the stage's files and those of the step's bind mounts, each with its resolved path */
export function writeOwnerList(file: string, trees: readonly TreeEntry[]): void {
  let text = '';
  for (const [prefix, root] of trees) {
    for (const [path, node] of walkTree(root, undefined, prefix))
      if (!takesAttributes(node.type) && node.uid + node.gid > 0) text += `/${path}\0${formatOwner(node)}\0`;
  }
  writeFileSync(file, text, 'latin1');
}

/** Returns the owners by path, without the leading slash. */
export function readOwnerList(file: string): ReadonlyMap<string, Owner> {
  const entries = readFileSync(file, 'latin1').matchAll(/\/([^\0]*)\0([^\0]*)\0/gy);
  return new Map([...entries].map(([, path = '', owner]) => [path, parseOwner(owner)]));
}
