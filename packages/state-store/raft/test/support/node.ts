/**
 * A Raft member for tests, with a simulated disk and a state machine that records every applied value. Nothing reaches
 * the disk before `sync`, so a crash loses exactly the writes that were not synced.
 */
import {
  createRaft,
  decodeConfChange,
  type Config,
  type Entry,
  type EntryId,
  type HardState,
  type Message,
  type Raft,
  type RaftOptions,
  type Ready,
  type SnapshotMeta,
} from '@flotilla/raft';

/** The empty configuration, with which a node starts before it joins a cluster. */
export const noMembers: Config = { voters: [], votersOutgoing: [], learners: [] };

/** The state of the test state machine. `values` contains the data of the applied normal entries, in log order. */
export interface MachineState {
  readonly meta: SnapshotMeta;
  readonly values: readonly string[];
}

/** A message in flight. For a snapshot message, `state` carries the snapshot's data. */
export interface Parcel {
  readonly message: Message;
  readonly state: MachineState | undefined;
}

export interface Disk {
  hardState: HardState;
  /** The ID of the last compacted entry, which directly precedes `entries[0]`. */
  compacted: EntryId;
  entries: Entry[];
  /** The state machine's state on disk; never ahead of the synced log. */
  state: MachineState;
}

export type NodeOptions = Omit<RaftOptions, 'initial' | 'id'>;

export function emptyDisk(config: Config): Disk {
  const start = { index: 0, term: 0 };
  const state = { meta: { ...start, config }, values: [] };
  return { hardState: { term: 0, vote: 0n, commit: 0 }, compacted: start, entries: [], state };
}

const decoder = new TextDecoder();

export class Node {
  readonly id: bigint;
  readonly raft: Raft;
  readonly disk: Disk;
  state: MachineState;
  /** The Ready whose disk write is in progress, if any. */
  writing: Ready | undefined;
  readonly #received = new Map<number, MachineState>();

  constructor(id: bigint, options: NodeOptions, disk: Disk) {
    this.id = id;
    this.disk = disk;
    this.state = disk.state;
    const { hardState, compacted, entries } = disk;
    const { index: applied, config } = disk.state.meta;
    const initial = { hardState, snapshot: { ...compacted, config }, entries, applied, config };
    this.raft = createRaft({ ...options, id, initial });
  }

  /** Delivers a message to Raft. The data of a snapshot is stored until the snapshot is installed. */
  receive({ message, state }: Parcel): void {
    if (message.type === 'snapshot' && state !== undefined) this.#received.set(message.snapshot.index, state);
    this.raft.step(message);
  }

  /**
   * Takes the next Ready, applies its committed entries, and returns the messages that may be sent immediately. The
   * Ready's disk write, if any, waits for `sync`. With `forgetCommit`, a hard state that only changes the commit index
   * is not written, which Raft allows.
   */
  take({ forgetCommit = false } = {}): { ready: Ready; parcels: Parcel[] } | undefined {
    const ready = this.raft.ready();
    if (ready === undefined) return undefined;
    if (ready.mustSync) this.writing = ready;
    else if (ready.hardState !== undefined && !forgetCommit) this.disk.hardState = ready.hardState;
    this.#apply(ready.committed);
    return { ready, parcels: ready.messages.map((message) => this.#pack(message)) };
  }

  /**
   * Makes the pending write durable and acknowledges it to Raft. Returns the messages that were waiting for the write.
   */
  sync(): Parcel[] {
    const ready = this.writing;
    if (ready === undefined) return [];
    this.persist();
    this.raft.synced(ready);
    return ready.messagesAfterSync.map((message) => this.#pack(message));
  }

  /** Stores the pending write on disk without acknowledging it to Raft, as can happen just before a crash. */
  persist(): void {
    const ready = this.writing;
    if (ready === undefined) return;
    this.writing = undefined;
    if (ready.snapshot !== undefined) this.#install(ready.snapshot);
    if (ready.entries.length > 0) this.#append(ready.entries);
    if (ready.hardState !== undefined) this.disk.hardState = ready.hardState;
  }

  /** Saves the state machine to disk, unless it is ahead of the synced log. */
  flush(): void {
    const synced = this.raft.syncedIndex;
    if (this.state.meta.index <= synced && this.state.meta.index > this.disk.state.meta.index) {
      this.disk.state = this.state;
    }
  }

  /**
   * Compacts the log up to `index`, in memory and on disk. The state machine on disk must already include that index.
   */
  compact(index: number): void {
    // There is nothing to compact if a snapshot that is being installed has already replaced these entries.
    if (index <= this.raft.status().compactedIndex) return;
    const { compacted, entries } = this.disk;
    const count = index - compacted.index;
    const { term } = entries[count - 1] as Entry;
    this.raft.compact(index);
    this.disk.entries = entries.slice(count);
    this.disk.compacted = { index, term };
  }

  /** Returns a new Node that starts from this node's disk, as after a restart. */
  restarted(options: NodeOptions): Node {
    return new Node(this.id, options, this.disk);
  }

  /**
   * Wraps a message for the network. A snapshot message gets the current state, even if that is newer than the snapshot
   * that Raft requested, which Raft allows.
   */
  #pack(message: Message): Parcel {
    if (message.type !== 'snapshot') return { message, state: undefined };
    return { message: { ...message, snapshot: this.state.meta }, state: this.state };
  }

  #install(meta: SnapshotMeta): void {
    const state = this.#received.get(meta.index);
    if (state === undefined) throw new Error(`no data for snapshot ${meta.index}`);
    this.state = state;
    this.disk.state = state;
    this.disk.compacted = meta;
    this.disk.entries = [];
  }

  #append(entries: readonly Entry[]): void {
    const first = (entries[0] as Entry).index;
    const keep = first - this.disk.compacted.index - 1;
    if (keep < 0 || keep > this.disk.entries.length) throw new Error(`entries from ${first} leave a gap on disk`);
    this.disk.entries.length = keep;
    this.disk.entries.push(...entries);
  }

  /** Applies a configuration change, or rejects it if its context is 'refuse'. Every member makes the same decision. */
  #change(entry: Entry): Config {
    const rejected = decoder.decode(decodeConfChange(entry.data).context) === 'refuse';
    return rejected ? this.raft.rejectConfChange(entry) : this.raft.applyConfChange(entry);
  }

  #apply(committed: readonly Entry[]): void {
    const last = committed.at(-1);
    if (last === undefined) return;
    if (committed[0]?.index !== this.state.meta.index + 1) throw new Error('committed entries leave a gap');
    const values = committed
      .filter(({ type, data }) => type === 'normal' && data.length > 0)
      .map(({ data }) => decoder.decode(data));
    let { config } = this.state.meta;
    for (const entry of committed) if (entry.type === 'confChange') config = this.#change(entry);
    this.state = {
      meta: { index: last.index, term: last.term, config },
      values: [...this.state.values, ...values],
    };
    this.raft.applied(last.index);
  }
}
