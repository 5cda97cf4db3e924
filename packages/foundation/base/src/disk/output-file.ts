/** Writes the file that a user names as the output of a command, such as `-o FILE`. */
import { randomBytes } from 'node:crypto';
import { createWriteStream, lstatSync, readlinkSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { writeFileDurably } from './atomic-file.ts';

/**
 * Creates or replaces a file that only its owner can read. An existing file is replaced only by the complete content. A symbolic link
 * stays, and its target is replaced. A device, a pipe or a descriptor such as `/dev/stdout` can't be replaced, and is appended to.
 * @throws Node's file system errors, and what the stream throws
 */
export async function writeOutputFile(path: string, content: AsyncIterable<Uint8Array>): Promise<void> {
  const file = findReplaceableFile(path);
  if (file === undefined) return pipeline(content, createWriteStream(path, { flags: 'a', mode: 0o600 }));
  const temporary = join(dirname(file), `.output-${randomBytes(6).toString('hex')}`);
  await writeFileDurably(file, content, { temporary });
}

/** Follows symbolic links to a regular file, or to the place where one would be created. */
function findReplaceableFile(path: string): string | undefined {
  // This also rejects a loop of links.
  if (statSync(path, { throwIfNoEntry: false })?.isFile() === false) return undefined;
  const directory = realpathSync.native(dirname(path));
  if (/^\/(proc\/\d+|dev)\/fd$/.test(directory)) return undefined;
  const file = join(directory, basename(path));
  if (lstatSync(file, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return file;
  const target = readlinkSync(file);
  return findReplaceableFile(isAbsolute(target) ? target : `${directory}/${target}`);
}
