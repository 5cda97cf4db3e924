/**
 * Writes a table of nftables again when another program has changed it in any way: a flushed ruleset, a deleted rule, an added element.
 *
 * The kernel announces each transaction, so no table is ever listed, and an idle keeper costs the same with 10,000 Services as with none.
 * Whenever announcements may have been missed, all tables count as changed. See docs/decisions/repairing-the-network.md.
 */
import {
  type Backoff,
  type Clock,
  type Logger,
  createBackoff,
  createTaskGroup,
  errorMessageOf,
  sleep,
  systemRandomness,
  untilSharedMoment,
} from '@flotilla/base';
import { runNft } from './nft.ts';
import { followTableChanges } from './table-changes.ts';

export interface TableKeeperOptions {
  /** Called with a sentence that says why a table is not in force or can't be watched, and with undefined once all are kept again. */
  readonly onProblem?: ((problem: string | undefined) => void) | undefined;
  /** Called when another program has changed a table that is not kept, or may have. */
  readonly onOtherTableChange?: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface TableOwner {
  /** Replaces the whole table by its latest content, through {@link KeptTable.write}. */
  readonly rewrite: () => Promise<void>;
  /** True for a table that some kernels can't have. It is kept only if its first write succeeds. Default: false. */
  readonly isOptional?: boolean;
  /** Whether the table should exist at present. Default: always. */
  readonly shouldExist?: () => boolean;
}

export interface KeptTable {
  /** Runs `change`, which changes the table with `runNft`. The table is kept from the first call on. Calls must not overlap. */
  write(change: () => Promise<unknown>): Promise<void>;
}

export interface TableKeeper {
  /** @param table family and name, such as `ip services` */
  add(table: string, owner: TableOwner): KeptTable;
  /** Waits for the repairs that are under way. The tables stay. */
  close(): Promise<void>;
}

/** The first repair starts at once. Later ones slow down, so that a program which insists on its change causes no tight loop. */
const repairPauses = { initialMs: 100, maxMs: 2_000 };
/** After this long without a repair, the pauses are short again. */
const calmMs = 5_000;
const restartMs = 2_000;
/** A helper process that hangs reports nothing, so the list of tables is also read this often. */
const listingPeriodMs = 60_000;
const watchSubject = 'watch';

interface Entry extends TableOwner {
  readonly table: string;
  isKept: boolean;
  /** Why the table must be written again; undefined if it need not. */
  damage: string | undefined;
  isRepairing: boolean;
  /** The monotonic time at which the last repair ended. */
  repairedMs: number;
  readonly pauses: Backoff;
}

/** Starts nothing until the first table is written. */
export function createTableKeeper(options: TableKeeperOptions): TableKeeper {
  const { clock, logger } = options;
  const group = createTaskGroup();
  const entries = new Map<string, Entry>();
  const problems = new Map<string, string>();

  const setProblem = (subject: string, problem: string | undefined): void => {
    if (problems.get(subject) === problem) return;
    if (problem === undefined) problems.delete(subject);
    else problems.set(subject, problem);
    options.onProblem?.([...problems.values()][0]);
  };
  const noteDamage = (entry: Entry, cause: string): void => {
    if (!entry.isKept || group.signal.aborted) return;
    entry.damage = cause;
    if (!entry.isRepairing) group.run(`repair of ${entry.table}`, (signal) => repair(entry, options, signal));
  };
  const noteLoss = (): void => {
    for (const entry of entries.values()) noteDamage(entry, 'changes of other programs may have been missed');
    options.onOtherTableChange?.();
  };
  const changed = (table: string | undefined): void => {
    if (table === undefined) return noteLoss();
    const entry = entries.get(table);
    if (entry) noteDamage(entry, 'another program changed it');
    else options.onOtherTableChange?.();
  };

  const watch = async (attempted: () => void, signal: AbortSignal): Promise<void> => {
    const ready = (): void => {
      setProblem(watchSubject, undefined);
      noteLoss();
      attempted();
    };
    while (!signal.aborted) {
      await followTableChanges({ ready, changed }, signal).catch((error: unknown) => {
        const reason = errorMessageOf(error);
        if (!problems.has(watchSubject)) logger.warn('failed to watch nftables for lost rules', { reason });
        setProblem(
          watchSubject,
          `lost nftables rules would not be noticed, because the watch in Perl fails: ${reason}`,
        );
      });
      attempted();
      await sleep(clock, restartMs, signal);
    }
  };
  const listPeriodically = async (signal: AbortSignal): Promise<void> => {
    for (;;) {
      await sleep(clock, untilSharedMoment(clock, listingPeriodMs), signal);
      if (signal.aborted) return;
      for (const entry of await findMissing([...entries.values()], logger)) noteDamage(entry, 'it was missing');
    }
  };
  let started: Promise<void> | undefined;
  const start = (): Promise<void> =>
    new Promise((resolve) => {
      if (group.signal.aborted) return resolve();
      group.run('watch of nftables', (signal) => watch(resolve, signal));
      group.run('listing of nftables', listPeriodically);
    });

  return {
    add(table, owner) {
      const pauses = createBackoff(repairPauses, systemRandomness);
      const entry: Entry = {
        ...owner,
        table,
        pauses,
        isKept: false,
        damage: undefined,
        isRepairing: false,
        repairedMs: 0,
      };
      entries.set(table, entry);
      return {
        async write(change) {
          // A change between this write and the start of the watch would go unnoticed.
          await (started ??= start());
          const isTrial = entry.isOptional === true && !entry.isKept;
          entry.isKept = true;
          try {
            await change();
            setProblem(table, undefined);
          } catch (error) {
            if (isTrial) entry.isKept = false;
            else setProblem(table, `the nftables table ${table} can't be written: ${errorMessageOf(error)}`);
            throw error;
          }
        },
      };
    },
    close: () => group.close(),
  };
}

async function findMissing(entries: readonly Entry[], logger: Logger): Promise<readonly Entry[]> {
  const expected = entries.filter(
    ({ isKept, isRepairing, shouldExist }) => isKept && !isRepairing && shouldExist?.() !== false,
  );
  try {
    const listed = new Set((await runNft('list tables')).split('\n'));
    return expected.filter(({ table }) => !listed.has(`table ${table}`));
  } catch (error) {
    logger.warn('failed to list the nftables tables', { reason: errorMessageOf(error) });
    return [];
  }
}

/** Writes the table until it is whole, and has stayed so for one pause. */
async function repair(entry: Entry, { clock, logger }: TableKeeperOptions, signal: AbortSignal): Promise<void> {
  const { table, pauses } = entry;
  if (clock.monotonicMs() - entry.repairedMs > calmMs) pauses.reset();
  let lastFailure: string | undefined;
  entry.isRepairing = true;
  while (entry.damage !== undefined && entry.isKept && !signal.aborted) {
    const cause = entry.damage;
    entry.damage = undefined;
    const failure = await entry.rewrite().then(() => undefined, errorMessageOf);
    if (failure === undefined) logger.warn('repaired an nftables table', { table, cause });
    else entry.damage ??= cause;
    if (failure !== undefined && failure !== lastFailure) {
      logger.error('failed to repair an nftables table', { table, cause, reason: failure });
    }
    lastFailure = failure;
    await sleep(clock, pauses.nextMs(), signal);
  }
  entry.isRepairing = false;
  entry.repairedMs = clock.monotonicMs();
}
