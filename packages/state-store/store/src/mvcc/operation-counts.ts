/**
 * Counts the operations on a keyspace since it was opened, as etcd counts them. The counts are plain fields.
 *
 * Worked example: a put that asks for the previous version reads it first, which is a range and a put, and two
 * operations at once are a txn: `ranges`, `puts` and `txns` rise by one each. A txn chooses its path in a read of its
 * own before it writes.
 */
export class OperationCounts {
  ranges = 0;
  puts = 0;
  /** Total size of the keys and values of all puts. */
  putBytes = 0;
  /** Range deletes, each counted once regardless of its size, plus one for each key of a revoked lease. */
  deletes = 0;
  /** Runs of more than one operation. */
  txns = 0;
  /** Changes that compactions have dropped. */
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

  /** Marks the end of a run of related operations. */
  endRun(): void {
    const operations = this.ranges + this.puts + this.deletes;
    if (operations - this.#counted > 1) this.txns++;
    this.#counted = operations;
  }
}
