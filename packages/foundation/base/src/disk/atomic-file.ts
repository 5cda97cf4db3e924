/**
 * Replaces files atomically by writing a temporary file in the same directory and renaming it. A reader sees either the
 * old or the new content, never a partial write. If the write fails, the old file is kept and the temporary file is
 * removed. A symbolic link at the target or temporary path is never followed. The directory must already exist.
 */
import {
  closeSync,
  fsync,
  fsyncSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFile,
  writeFileSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { syncDirectory } from './sync-directory.ts';

interface ReplaceOptions {
  /** The permissions of the new file, before the umask is applied. Default: 0o600. */
  readonly mode?: number;
  /**
   * A fixed path for the temporary file, for callers that need to find and remove it after the process was killed. An
   * existing file at this path is removed first. Default: the target path plus a random part and `.new`.
   */
  readonly temporary?: string;
}

interface AtomicOptions extends ReplaceOptions {
  /**
   * If true, fsyncs the content before the rename, so that a power loss leaves the old or the new file but never an
   * empty one. Default: false.
   */
  readonly flush?: boolean;
}

/**
 * Atomically creates or replaces a small file, using synchronous I/O.
 * @throws Node's file system errors
 */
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
 * Atomically creates or replaces a file, and fsyncs both the file and its directory. Once the promise resolves, the new
 * content survives a power loss. Only the fsync calls and the writes of stream chunks are asynchronous; all other I/O
 * blocks.
 * @throws Node's file system errors, or any error from the `content` stream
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
  /** Closes the descriptor, and removes the temporary file unless `commit` was called. */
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

interface ReplaceOptions {
  /** The file's permission bits. Default: 0o600. */
  readonly mode?: number;
  /**
   * Whether to sync the file to disk, so that a power loss cannot leave it empty. Use it for files that the next start
   * cannot recreate. Default: false.
   */
  readonly flush?: boolean;
}

/** Calls `writeFileAtomically` unless the file already has this content and mode, so that a restart needs no free disk space. */
export function replaceFile(file: string, content: string, { mode = 0o600, flush = false }: ReplaceOptions = {}): void {
  const hasMode = ((statSync(file, { throwIfNoEntry: false })?.mode ?? 0) & 0o777) === mode;
  if (hasMode && readFileSync(file, 'utf8') === content) return;
  writeFileAtomically(file, content, { mode, flush });
}
