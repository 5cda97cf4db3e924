/**
 * The files of the log and the witness, as an interface: a write that has returned is durable; a crash may keep any
 * part of a write that has not. The machine's own files are in `system-files.ts`; a simulator tears its own writes at
 * any byte.
 */

/** Bytes, and their position in the file. They must not change until the write has returned. */
export interface FileWrite {
  readonly position: number;
  readonly bytes: Uint8Array;
  /** Number of consecutive copies to write. Default: 1. */
  readonly times?: number;
}

/** An open file. Positions are explicit; there is no file offset. */
export interface OpenFile {
  /**
   * Performs the writes in order, then syncs the file's content and size (fdatasync), including earlier writes. With no
   * writes it only syncs.
   * @throws with code `ENOSPC` or `EDQUOT` only if a write ran out of space and no sync was attempted: the whole call
   * can be retried. After any other failure the file's content is unknown.
   */
  write(writes: readonly FileWrite[]): Promise<void>;
  /**
   * Like `write`, but blocks until the data is durable. Returns false, and does nothing, if that may take long. Absent
   * if the implementation never blocks.
   */
  writeNow?(writes: readonly FileWrite[]): boolean;
  /** Durably truncates the file to `size`. */
  truncate(size: number): Promise<void>;
  close(): Promise<void>;
}

export interface Files {
  /** Creates a directory and its parents. The caller must sync them to make the names durable. */
  makeDirectory(path: string): Promise<void>;
  /** Names in a directory; empty when there is no such directory. */
  list(path: string): Promise<readonly string[]>;
  /** The whole content, or undefined when there is no such file. */
  read(path: string): Promise<Uint8Array | undefined>;
  /** @throws if the file is missing (`existing`) or already exists (`create`). */
  open(path: string, mode: 'create' | 'existing'): Promise<OpenFile>;
  /** Removes a file, or a directory recursively; a missing one is not an error. */
  remove(path: string): Promise<void>;
  /** Makes creations and removals in a directory durable. */
  syncDirectory(path: string): Promise<void>;
}
