/**
 * The interface of the ordered key-value database that stores the applied state. The code that uses it must tolerate or
 * detect these failures:
 *
 * - A power cut may lose any of the batches that are not durable yet, and keep later ones. So only a database that is
 *   still being filled, and that a crash discards, may be given unsynced batches.
 * - Any sequence of batches, even synced ones, may disappear without an error.
 * - Reads may return wrong bytes.
 * - Opening may yield an empty database.
 */

export interface Row {
  /** The row's key. Its first byte must be below 0xfe, because higher keys are reserved for the database itself. */
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** A change to one row. An undefined `value` deletes the row. */
export interface RowChange {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/** A consistent, read-only view of the database's rows at one moment. */
export interface StateSnapshot {
  get(key: Uint8Array): Uint8Array | undefined;
  /** Yields every row, in key order. */
  rows(): AsyncIterable<Row>;
  close(): Promise<void>;
}

/** An ordered key-value database for the applied state. After it is closed, every call fails. */
export interface StateDatabase {
  /** Synchronously returns the value of a row, or undefined if the row does not exist. */
  get(key: Uint8Array): Uint8Array | undefined;
  /**
   * Applies the changes atomically. Batches take effect in order. With `sync`, this batch and all earlier ones are
   * durable when the promise resolves. After it resolves, the caller may reuse the buffers of the changes.
   * @throws an error that `isDiskFull` recognizes if the disk is full. The batch may be retried, except after
   *   `STATE_SPENT`: then every batch fails and only reads work until the database is reopened.
   */
  batch(changes: readonly RowChange[], options: { sync: boolean }): Promise<void>;
  snapshot(): StateSnapshot;
  /** Reclaims the disk space of deleted and overwritten rows. Reads and writes can continue during the compaction. */
  compact(): Promise<void>;
  close(): Promise<void>;
}

export interface OpenDatabaseOptions {
  readonly directory: string;
  /** Whether to create the database if it does not exist. If false, opening a missing database fails. */
  readonly createIfMissing: boolean;
}

/** Options that control whether writes are synced to disk. */
export interface SyncOptions {
  /**
   * Whether to sync writes to disk. If false, nothing is synced, even where other comments promise durability, so a
   * machine crash can lose data. Default: true.
   */
  readonly syncs?: boolean;
}

export type OpenDatabase = (options: OpenDatabaseOptions) => Promise<StateDatabase>;
