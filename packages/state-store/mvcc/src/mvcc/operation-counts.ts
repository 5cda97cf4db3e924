/**
 * Counts the operations on a keyspace since it was opened, in the same way as etcd. The counts are plain fields.
 *
 * Example: a put with `prev_kv` first reads the previous version, which counts as a range and a put. Two operations
 * together also count as a txn, so `ranges`, `puts` and `txns` each increase by one. A txn evaluates its compares in a
 * separate read before it writes.
 */
export class OperationCounts {
  ranges = 0;
  puts = 0;
  /** The total size of the keys and values of all puts, in bytes. */
  putBytes = 0;
  /**
   * The number of deletes. A range delete counts once regardless of its size, and a lease revocation counts once per
   * key.
   */
  deletes = 0;
  /** The number of transactions, where any group of more than one operation counts as a transaction. */
  txns = 0;
  /** The number of key versions that compactions have discarded. */
  compacted = 0;
  #counted = 0;

  put(bytes: number): void {
    this.puts++;
    this.putBytes += bytes;
  }

  /** Adds another instance's counts. */
  add(other: Readonly<OperationCounts>): void {
    this.ranges += other.ranges;
    this.puts += other.puts;
    this.putBytes += other.putBytes;
    this.deletes += other.deletes;
    this.txns += other.txns;
    this.compacted += other.compacted;
  }

  /** Marks the end of a group of related operations, and counts a txn if the group had more than one. */
  endRun(): void {
    const operations = this.ranges + this.puts + this.deletes;
    if (operations - this.#counted > 1) this.txns++;
    this.#counted = operations;
  }
}
