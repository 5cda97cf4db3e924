/** Finds out whether this machine can unpack image layers, by unpacking one. */
import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { errorMessageOf, findTemporaryDirectory, removeOwnTree } from '@flotilla/base';
import { blockBytes, blockPadding, formatHeader, newHeader, tarTypes } from './tar.ts';
import { untar } from './unpacking.ts';

/** Returns why layers can't be unpacked, or undefined if they can. */
export async function tryUnpacking(): Promise<string | undefined> {
  const target = mkdtempSync(join(findTemporaryDirectory(), 'flotilla-trial-'));
  const content = Buffer.from('trial');
  const header = {
    ...newHeader(tarTypes.file, 'file', { mode: 0o644, uid: 0, gid: 0, mtime: 0 }),
    size: content.length,
  };
  const layer = [formatHeader(header), content, blockPadding(content.length), Buffer.alloc(2 * blockBytes)];
  try {
    const users = { id: 'trial', hasOtherUsers: false, checkIds() {}, command: (argv: readonly string[]) => argv };
    const { failure } = await untar(Readable.from(layer), { target, users });
    return failure ?? (readFileSync(join(target, 'file')).equals(content) ? undefined : 'tar wrote a wrong file');
  } catch (error) {
    return errorMessageOf(error);
  } finally {
    await removeOwnTree(target);
  }
}
