/**
 * A machine of a careless run. It starts its member through the real start-up code, with whatever flags and data
 * directory the operator has left there.
 */
import { Readable } from 'node:stream';
import { ClientBudget, type LogFields, type Logger, errorCodeOf, errorMessageOf } from '@flotilla/base';
import {
  type StoreMetrics,
  type StoreOptionValues,
  type StoreSettings,
  type Member,
  type MemberEnvironment,
  storeSettings,
  publishMemberAttributes,
  restoreFromContent,
  settleMembership,
  startMember,
} from '@flotilla/store-server';
import { type Entry, createRaft } from '@flotilla/raft';
import { Drive } from '../disk/drive.ts';
import { createSimulatedFiles } from '../disk/volume-files.ts';
import { createDatabaseOpener, createStateDirectory } from '../disk/volume-state.ts';
import type { Chance } from '../environment/chance.ts';
import type { MarkName } from '../environment/marks.ts';
import { Process } from '../environment/process.ts';
import { DriveFailures, type EndKind } from '../machines/disk-faults.ts';
import type { RunContext } from '../machines/run-context.ts';
import type { PeerEnd } from '../network/peers.ts';
import { startVirtualTransport } from '../network/virtual-transport.ts';
import { Directory } from './directory.ts';
import type { Invariant, Participant } from './invariant.ts';

export interface Simulation extends Pick<RunContext, 'scheduler' | 'trace' | 'marks' | 'ports'> {
  readonly chance: Chance;
  readonly metrics: StoreMetrics;
  readonly invariant: Invariant;
  readonly participants: WeakMap<PeerEnd, Participant>;
  /** The errors and warnings that the members have printed. */
  readonly printed: Set<string>;
}

export interface Backup {
  readonly chunks: readonly Uint8Array[];
  readonly keys: readonly string[];
}

/** The errors with which a member may refuse to serve. */
const refusals: Readonly<Record<string, MarkName>> = {
  DATA_LOST: 'emptied member refused',
  DATA_FOREIGN: 'swapped directory refused',
  DISK_ROLLED_BACK: 'copied directory refused',
  MEMBER_REMOVED: 'removed member refused',
  RESTORE_UNFINISHED: 'unfinished restore refused',
  JOIN_FAILED: 'join refused',
  FORCE_REFUSED: 'forced start refused',
};

export class Host {
  readonly name: string;
  readonly url: string;
  readonly drive: Drive;
  directory: Directory;
  /** The service manager restarts the member from this time on. */
  downUntilMs = 0;
  process: Process | undefined;
  member: Member | undefined;
  /** True once the member has caught up, which is when a real member opens its client port. */
  isReady = false;
  flags: Partial<StoreOptionValues>;
  readonly #simulation: Simulation;

  constructor(simulation: Simulation, { name, url, flags }: Pick<Host, 'name' | 'url' | 'flags'>) {
    const { scheduler, chance } = simulation;
    this.#simulation = simulation;
    this.name = name;
    this.url = url;
    this.flags = flags;
    const speed = { writeMs: chance.magnitude(0.01, 0.5), syncMs: chance.magnitude(0.2, 10) };
    this.drive = new Drive({ scheduler, chance: chance.fork(), speed });
    this.directory = this.mount();
  }

  /** Kills the member, moves its directory aside, and puts another in its place. */
  mount(directory = new Directory(this.url)): Directory {
    this.kill();
    this.#simulation.invariant.directories.add(directory);
    return (this.directory = directory);
  }

  kill({ losesPower } = { losesPower: false }): void {
    this.process?.kill({ withoutAWord: losesPower });
    this.process = undefined;
    this.member = undefined;
    this.isReady = false;
    if (losesPower) this.directory.volume.losePower(this.#simulation.chance, this.#simulation.marks);
  }

  start(extraFlags: Partial<StoreOptionValues> = {}): void {
    const { trace, marks, invariant, printed, scheduler, chance } = this.#simulation;
    const process = this.#spawn();
    const driveFailures = new DriveFailures(this.drive);
    const fail = (error: unknown, how: EndKind): void => {
      if (!process.isAlive) return;
      const [code = '', message] = [errorCodeOf(error), errorMessageOf(error)];
      trace.note(this.name, `${how}: ${code} ${message}`);
      printed.add(message);
      const isUnidentified = code === 'DATA_MISSING' && this.directory.hasLostIdentity;
      const mark = isUnidentified ? 'lost identity refused' : refusals[code];
      const isExplained = code === 'LOG_DIVERGED' ? invariant.hasStaleMember : driveFailures.explain(code, how);
      if (mark) marks.hit(mark);
      else if (!isExplained) invariant.violate(`${this.name} ${how}: ${message}`);
      this.kill();
      this.downUntilMs = Math.max(this.downUntilMs, scheduler.nowMs + chance.between(300, 3000));
    };
    const onFailure = (error: Error): void => void process.after(0, () => fail(error, 'stops'));
    this.#run(process, storeSettings({ ...this.flags, ...extraFlags }), onFailure).catch((error: unknown) =>
      fail(error, 'refuses to start'),
    );
  }

  /** Begins to restore a backup into the mounted directory. `process` is undefined again once that has ended. */
  restore({ chunks, keys }: Backup, bumpRevisionBy = 0): void {
    const { directory } = this;
    const process = this.#spawn();
    directory.restoredKeys = keys;
    directory.home = this.url;
    const content = Readable.from(chunks);
    void restoreFromContent(storeSettings(this.flags), this.#diskOf(process), { content, bumpRevisionBy })
      .then(() => 'done', errorMessageOf)
      .then((outcome) => {
        this.#simulation.trace.note(this.name, `restore: ${outcome}`);
        if (process.isAlive) this.kill();
      });
  }

  #spawn(): Process {
    this.kill();
    // A restore that has left no trace has not begun.
    if (this.directory.isBlank) this.directory.restoredKeys = [];
    return (this.process = new Process({
      name: this.name,
      scheduler: this.#simulation.scheduler,
      pace: 1,
      iterationMs: 0.05,
    }));
  }

  async #run(process: Process, flags: StoreSettings, onFailure: (error: Error) => void): Promise<void> {
    const { ports, metrics, invariant, trace } = this.#simulation;
    const { directory, name } = this;
    const disk = this.#diskOf(process);
    const settings = await settleMembership(flags, { files: disk.files, ask: (url) => ports.ask(process, url) });
    const { self, members, clusterId } = settings.membership;
    // Without an identity, the members come from the flags, which say nothing about a swapped directory.
    if (!directory.hasLostIdentity) directory.home = members.find(({ id }) => id === self.id)?.peerUrls[0] ?? this.url;
    let recovered: readonly Entry[] = [];
    const participant: Participant = {
      name,
      directory,
      acknowledgements: new Map(),
      witnessed: new Map(),
      position: () => ({ term: member.raft.term, index: member.raft.status().syncedIndex }),
      keys: () => readKeys(member),
    };
    const environment: MemberEnvironment = {
      ...disk,
      metrics,
      onFailure,
      endOfIteration: process.endOfIteration,
      soon: process.endOfIteration,
      clientBudget: new ClientBudget({ maxBytes: 32 * 1024 * 1024, clock: process.clock }),
      startTransport: (receiver) => this.#listen({ process, receiver, id: self.id, clusterId }, participant),
      createRaft(options) {
        recovered = options.initial?.entries ?? [];
        const raft = createRaft(options);
        const synced = raft.synced.bind(raft);
        raft.synced = (ready) => {
          if (ready.snapshot) directory.loaded(participant.keys());
          directory.appended(ready.entries);
          directory.version++;
          synced(ready);
        };
        return raft;
      },
    };
    const member = await startMember(settings, environment);
    if (!process.isAlive) return;
    trace.note(name, `runs as ${self.id.toString(16)} at revision ${member.machine.store.revision}`);
    this.member = member;
    directory.loaded(participant.keys());
    directory.appended(recovered);
    invariant.checkStart(participant);
    await publishMemberAttributes({ member, environment, clientUrls: [], signal: new AbortController().signal });
    if (process.isAlive) this.isReady = true;
  }

  #listen(given: PeerEnd, to: Participant): ReturnType<MemberEnvironment['startTransport']> {
    const { ports, marks, invariant, participants } = this.#simulation;
    const end: PeerEnd = {
      ...given,
      onDelivery(sender, messages) {
        const from = participants.get(sender);
        if (from) for (const message of messages) invariant.checkDelivery(message, { from, to });
      },
    };
    participants.set(end, to);
    ports.listen(end);
    return startVirtualTransport({ self: end.id, end, ports, marks });
  }

  #diskOf(process: Process) {
    const { marks, chance, trace, printed } = this.#simulation;
    const disk = { process, volume: this.directory.volume, drive: this.drive, marks, chance };
    const print = (message: string, { reason, remedy }: LogFields = {}): void => {
      const line = [message, reason, remedy].filter((part) => typeof part === 'string').join(': ');
      /* oxlint-disable mechanisms/no-error-text -- counts log records, which have no codes */
      if (message === 'became leader') marks.hit('leader elected');
      if (message.startsWith('migrated')) marks.hit('directory migrated');
      if (message.includes('to be upgraded')) marks.hit('migration waited for peers');
      if (message.includes('different history')) marks.hit('different histories refused each other');
      /* oxlint-enable mechanisms/no-error-text */
      trace.note(this.name, `log: ${line}`);
      printed.add(line);
    };
    const logger: Logger = { debug: () => undefined, info: print, warn: print, error: print, child: () => logger };
    return {
      logger,
      clock: process.clock,
      randomness: chance.fork().randomness,
      segmentBytes: 32 * 1024,
      diskSpace: { isLow: () => this.drive.isFull },
      files: createSimulatedFiles({ ...disk, onUse: () => undefined }),
      openDatabase: createDatabaseOpener(disk),
      openStateDirectory: (path: string) => createStateDirectory(disk, path),
    };
  }
}

const keyLists = new WeakMap<object, readonly string[]>();

/** Returns a member's keys in the order of their revisions. */
export function readKeys({ machine: { store } }: Member): readonly string[] {
  const known = keyLists.get(store);
  if (known?.length === store.keyCount) return known;
  const outcome = store.range({ key: Buffer.from('w'), range_end: Buffer.from('x'), keys_only: true });
  if (!outcome.ok) throw new Error(`the keys can't be read: ${outcome.error.code}`);
  const keys = (outcome.response.kvs ?? [])
    .toSorted((a, b) => Number(a.mod_revision) - Number(b.mod_revision))
    .map(({ key }) => Buffer.from(key ?? []).toString());
  keyLists.set(store, keys);
  return keys;
}
