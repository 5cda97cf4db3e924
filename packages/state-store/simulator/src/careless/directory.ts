/** A data directory that the careless operator can move, copy and wipe, and what the simulator knows to be in it. */
import type { Entry, NodeId } from '@flotilla/raft';
import { Volume } from '../disk/volume.ts';

/** Every write of a careless run creates one new key. */
export function keyOfWrite(number: number): string {
  return `write-${number}.`;
}

export class Directory {
  readonly volume = new Volume();
  /** The peer URL of the member that the directory belongs to. */
  home: string;
  /** The directory from which this one descends by copying, or else this one. */
  readonly original: Directory;
  /** The number of log writes that the directory has seen. */
  version = 0;
  /** The directories from which this one descends by copying, each with its version at that time. */
  sources = new Map<Directory, number>();
  /** The keys of the snapshot that a restore has begun to write here. */
  restoredKeys: readonly string[] = [];
  /** True if the operator has removed the identity files. */
  hasLostIdentity = false;
  /** For each peer, the original of the directory from which its votes and acknowledgements have come. */
  promisers = new Map<NodeId, Directory>();
  /** The keys in the state when it was last loaded or replaced, and those in the synced log since then, by index. */
  #state: readonly string[] = [];
  #log = new Map<number, string>();

  constructor(home: string, original?: Directory) {
    this.home = home;
    this.original = original ?? this;
  }

  get durableKeys(): readonly string[] {
    return [...this.#state, ...this.#log.values()];
  }

  get isBlank(): boolean {
    return this.volume.files.size + this.volume.databases.size === 0;
  }

  /** True if this is a copy, and its source has been written to since. */
  get isStale(): boolean {
    return [...this.sources].some(([source, version]) => source.version > version);
  }

  copy(): Directory {
    if (this.isBlank) return new Directory(this.home);
    const copy = new Directory(this.home, this.original);
    copy.volume.rollBack(this.volume.copy());
    copy.sources = new Map(this.sources).set(this, this.version);
    copy.restoredKeys = this.restoredKeys;
    copy.hasLostIdentity = this.hasLostIdentity;
    copy.promisers = new Map(this.promisers);
    copy.#state = this.#state;
    copy.#log = new Map(this.#log);
    return copy;
  }

  loaded(keys: readonly string[]): void {
    this.#state = keys;
    this.#log.clear();
  }

  /** Records synced entries, which replace all entries from their first index on. */
  appended(entries: readonly Entry[]): void {
    const first = entries[0]?.index ?? Infinity;
    for (const index of this.#log.keys()) if (index >= first) this.#log.delete(index);
    for (const { index, data } of entries) {
      const key = /write-\d+\./.exec(Buffer.from(data).toString('latin1'))?.[0];
      if (key !== undefined) this.#log.set(index, key);
    }
  }
}
