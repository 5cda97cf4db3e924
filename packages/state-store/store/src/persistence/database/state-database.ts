/**
 * The seam to the ordered key-value database that holds the applied state. Its failure contract, which the code
 * above it must survive or refuse: unsynced batches may be lost from any point on; any run of batches, synced
 * ones too, may vanish without a word; reads may give wrong bytes; an empty database may be opened.
 */

export interface Row {
  /** Must begin with a byte below 0xfe. Higher keys are reserved for the database itself. */
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** A change of one row; without a value it deletes. */
export interface RowChange {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/** The rows as of one moment. */
export interface StateSnapshot {
  get(key: Uint8Array): Uint8Array | undefined;
  /** Every row, by key. */
  rows(): AsyncIterable<Row>;
  close(): Promise<void>;
}

/** Once it is closed, every call fails. */
export interface StateDatabase {
  /** Reads synchronously. */
  get(key: Uint8Array): Uint8Array | undefined;
  /**
   * Applies all changes or none; batches take effect in order. With `sync`, this batch and all earlier ones are durable
   * when the promise resolves. The caller may then reuse the memory of the changes.
   * @throws an error that `isDiskFull` recognises when the disk is full; the batch may be retried. After `STATE_SPENT`
   * every batch fails, and only reads work, until the database is opened again.
   */
  batch(changes: readonly RowChange[], options: { sync: boolean }): Promise<void>;
  snapshot(): StateSnapshot;
  /** Frees the disk space of deleted and overwritten rows. Reads and writes continue meanwhile. */
  compact(): Promise<void>;
  close(): Promise<void>;
}

export interface OpenDatabaseOptions {
  readonly directory: string;
  /** If false, the database must exist. */
  readonly createIfMissing: boolean;
}

/** Options for data on a disk. */
export interface SyncOptions {
  /**
   * False: nothing is synced, whatever other comments promise, so a crash of the machine can lose data. Default: true.
   */
  readonly syncs?: boolean;
}

export type OpenDatabase = (options: OpenDatabaseOptions) => Promise<StateDatabase>;
