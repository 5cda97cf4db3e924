/**
 * The file system interface that is used for the Raft log and for the witness file, which records the log's synced
 * index. A write that has returned is durable; a crash may persist any part of a write that has not. `system-files.ts`
 * implements it on the real disk, and the simulator's implementation can tear a write at any byte.
 */

/** Bytes to write at a position in a file. The caller must not modify the bytes until the write has returned. */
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
   * Like `write`, but blocks until the data is durable. If the write may be slow, does nothing and returns false.
   * Implementations that never block omit this method.
   */
  writeNow?(writes: readonly FileWrite[]): boolean;
  /** Durably truncates the file to `size`. */
  truncate(size: number): Promise<void>;
  close(): Promise<void>;
}

export interface Files {
  /** Creates a directory and its parents. The caller must sync them to make the names durable. */
  makeDirectory(path: string): Promise<void>;
  /** Returns the names in a directory, or an empty list if the directory does not exist. */
  list(path: string): Promise<readonly string[]>;
  /** Returns the whole content of a file, or undefined if the file does not exist. */
  read(path: string): Promise<Uint8Array | undefined>;
  /**
   * Opens a file for writing.
   * @throws if the file is missing (mode `existing`) or already exists (mode `create`).
   */
  open(path: string, mode: 'create' | 'existing'): Promise<OpenFile>;
  /** Removes a file, or a directory recursively; a missing one is not an error. */
  remove(path: string): Promise<void>;
  /** Makes creations and removals in a directory durable. */
  syncDirectory(path: string): Promise<void>;
}
