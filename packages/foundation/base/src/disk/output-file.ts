/** Writes a command's output to the file that the user specified, for example with `-o FILE`. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createWriteStream, lstatSync, readlinkSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { writeFileDurably } from './atomic-file.ts';

/**
 * Writes `content` to a file that only its owner can read. An existing file is replaced atomically, once the content is
 * complete. If the path is a symbolic link, the link is kept and its target is replaced. A device, a pipe or a
 * descriptor such as `/dev/stdout` cannot be replaced, so it is appended to instead. The temporary file is removed even
 * if the process is killed.
 * @throws Node's file system errors, or any error from the `content` stream
 */
export async function writeOutputFile(path: string, content: AsyncIterable<Uint8Array>): Promise<void> {
  const file = findReplaceableFile(path);
  if (file === undefined) return pipeline(content, createWriteStream(path, { flags: 'a', mode: 0o600 }));
  const temporary = join(dirname(file), `.output-${randomBytes(6).toString('hex')}`);
  const dismiss = await removeAtExit(temporary);
  try {
    await writeFileDurably(file, content, { temporary });
  } finally {
    await dismiss();
  }
}

/**
 * Starts a shell that removes `path` when its standard input closes, which even a SIGKILL of this process causes. The
 * shell has its own session, so that a signal to the process group spares it. Returns a function that ends the shell.
 */
async function removeAtExit(path: string): Promise<() => Promise<void>> {
  const { spawn } = await import('../child-process/index.ts');
  const shell = spawn('/bin/sh', ['-c', 'read -r _; rm -f -- "$1"', 'sh', path], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  await once(shell, 'spawn');
  const closed = once(shell, 'close');
  return async () => {
    shell.stdin.destroy();
    await closed;
  };
}

/**
 * Resolves symbolic links and returns the path of the regular file to replace or create. Returns undefined for a
 * device, a pipe or a descriptor.
 */
function findReplaceableFile(path: string): string | undefined {
  // `statSync` throws for a symbolic link loop, so the recursion below always ends.
  if (statSync(path, { throwIfNoEntry: false })?.isFile() === false) return undefined;
  const directory = realpathSync.native(dirname(path));
  if (/^\/(proc\/\d+|dev)\/fd$/.test(directory)) return undefined;
  const file = join(directory, basename(path));
  if (lstatSync(file, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return file;
  const target = readlinkSync(file);
  return findReplaceableFile(isAbsolute(target) ? target : `${directory}/${target}`);
}
