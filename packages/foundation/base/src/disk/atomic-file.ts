/**
 * Replaces files atomically: the content goes to a temporary file in the same directory, which is then renamed. A reader
 * sees the old content or the new one, never a part. A failed write leaves the old file and removes the temporary one.
 * Neither path is written through a symbolic link. The directory must exist.
 */
import { closeSync, fsync, fsyncSync, openSync, renameSync, rmSync, writeFile, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { syncDirectory } from './sync-directory.ts';

interface ReplaceOptions {
  /** The permissions of the new file, before the umask. Default: 0o600. */
  readonly mode?: number;
  /**
   * The path of the temporary file, for callers that clean up after a killed process by name. A file at this path is
   * removed. Default: a unique name that starts with the file's and ends in `.new`.
   */
  readonly temporary?: string;
}

interface AtomicOptions extends ReplaceOptions {
  /** Syncs the content before the rename, so that a power loss leaves the old or the new file, not an empty one. Default: false. */
  readonly flush?: boolean;
}

/** Creates or replaces a small file, synchronously. @throws Node's file system errors */
export function writeFileAtomically(file: string, content: string | Uint8Array, options: AtomicOptions = {}): void {
  const draft = openDraft(file, options);
  try {
    writeFileSync(draft.descriptor, content);
    if (options.flush) fsyncSync(draft.descriptor);
    draft.commit();
  } finally {
    draft.close();
  }
}

/**
 * Creates or replaces a file, and syncs it and its directory: once this has resolved, the new content survives a power loss.
 * Only syncs and the chunks of a stream go through the thread pool.
 * @throws Node's file system errors, and what the stream throws
 */
export async function writeFileDurably(
  file: string,
  content: string | Uint8Array | AsyncIterable<Uint8Array>,
  options: ReplaceOptions = {},
): Promise<void> {
  const draft = openDraft(file, options);
  try {
    if (typeof content === 'string' || content instanceof Uint8Array) writeFileSync(draft.descriptor, content);
    else for await (const chunk of content) await promisify(writeFile)(draft.descriptor, chunk);
    await promisify(fsync)(draft.descriptor);
    draft.commit();
  } finally {
    draft.close();
  }
  await syncDirectory(dirname(file));
}

interface Draft {
  readonly descriptor: number;
  /** Renames the temporary file to its final name. */
  commit(): void;
  /** Also removes the temporary file, unless it was committed. */
  close(): void;
}

function openDraft(file: string, { mode = 0o600, temporary }: ReplaceOptions): Draft {
  if (temporary !== undefined) rmSync(temporary, { force: true });
  const path = temporary ?? `${file}.${Math.random().toString(36).slice(2)}.new`;
  const descriptor = openSync(path, 'wx', mode);
  let isCommitted = false;
  return {
    descriptor,
    commit() {
      renameSync(path, file);
      isCommitted = true;
    },
    close() {
      closeSync(descriptor);
      if (!isCommitted) rmSync(path, { force: true });
    },
  };
}
