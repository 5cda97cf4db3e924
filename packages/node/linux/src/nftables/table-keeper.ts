/**
 * The table keeper rewrites an nftables table whenever another program has changed it in any way, for example by
 * flushing the ruleset, deleting a rule or adding an element.
 *
 * The kernel sends a notification for each transaction, so the content of a table is never listed, and an idle keeper
 * costs the same with 10,000 Services as with none. Whenever notifications may have been missed, all tables are treated
 * as changed.
 */
import {
  type Backoff,
  type Clock,
  type Logger,
  type NextRound,
  createBackoff,
  createTaskGroup,
  errorMessageOf,
  repeat,
  systemRandomness,
  untilSharedMoment,
} from '@flotilla/base';
import { runNft } from './nft.ts';
import { followTableChanges } from './table-changes.ts';

export interface TableKeeperOptions {
  /**
   * Called with a message that explains why a table cannot be written or watched, and with undefined once there is no
   * such problem any more.
   */
  readonly onProblem?: ((problem: string | undefined) => void) | undefined;
  /** Called when another program has changed, or may have changed, a table that this keeper does not manage. */
  readonly onOtherTableChange?: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface TableOwner {
  /** Rewrites the whole table with its latest content. It must do so through {@link KeptTable.write}. */
  readonly rewrite: () => Promise<void>;
  /**
   * True for a table that some kernels do not support. Such a table is repaired only once a write of it has succeeded.
   * Default: false.
   */
  readonly isOptional?: boolean;
  /** Returns whether the table should currently exist. Default: it should always exist. */
  readonly shouldExist?: () => boolean;
}

export interface KeptTable {
  /**
   * Runs `change`, which modifies the table with `runNft`. From the first call on, the keeper repairs the table if
   * another program changes it. Calls must not overlap.
   */
  write(change: () => Promise<unknown>): Promise<void>;
}

export interface TableKeeper {
  /**
   * Registers a table with the keeper, and returns the handle through which its owner writes it.
   * @param table family and name, such as `ip services`
   */
  add(table: string, owner: TableOwner): KeptTable;
  /** Stops watching and waits for repairs in progress. The tables remain in the kernel. */
  close(): Promise<void>;
}

/**
 * The backoff between repairs of a table. The first repair starts immediately, and later ones are delayed, so that a
 * program that keeps reapplying its change does not cause a tight loop.
 */
const repairPauses = { initialMs: 100, maxMs: 2_000 };
/** After this long without a repair, the backoff between repairs is reset. */
const calmMs = 5_000;
const restartMs = 2_000;
/**
 * How often the list of tables is checked for missing ones. This is a fallback for a helper process that hangs and so
 * reports no changes.
 */
const listingPeriodMs = 60_000;
const watchSubject = 'watch';

interface Entry extends TableOwner {
  readonly table: string;
  isKept: boolean;
  /** The reason why the table must be rewritten, or undefined if it is intact. */
  damage: string | undefined;
  isRepairing: boolean;
  /** The monotonic time at which the last repair ended. */
  repairedMs: number;
  readonly pauses: Backoff;
}

/** Creates a table keeper. It starts no process or timer until the first table is written. */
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
    const round = async (): Promise<void> => {
      await followTableChanges({ ready, changed }, signal).catch((error: unknown) => {
        const reason = errorMessageOf(error);
        if (!problems.has(watchSubject)) logger.warn('failed to watch nftables for lost rules', { reason });
        setProblem(
          watchSubject,
          `lost nftables rules would not be noticed, because the Perl helper that watches them fails: ${reason}`,
        );
      });
      attempted();
    };
    await repeat(round, { clock, signal, periodMs: restartMs });
  };
  const listPeriodically = async (signal: AbortSignal): Promise<void> => {
    const round = async (): Promise<NextRound> => {
      for (const entry of await findMissing([...entries.values()], logger)) noteDamage(entry, 'it was missing');
      return { delayMs: untilSharedMoment(clock, listingPeriodMs) };
    };
    const initialDelayMs = untilSharedMoment(clock, listingPeriodMs);
    await repeat(round, { clock, signal, periodMs: listingPeriodMs, initialDelayMs });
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
          // Start the watch before the first write. Otherwise a change between the write and the start of the watch
          // would go unnoticed.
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

/**
 * Rewrites a damaged table, with backoff, until a rewrite succeeds and no new change is reported during the following
 * pause.
 */
async function repair(entry: Entry, { clock, logger }: TableKeeperOptions, signal: AbortSignal): Promise<void> {
  const { table, pauses } = entry;
  if (clock.monotonicMs() - entry.repairedMs > calmMs) pauses.reset();
  let lastFailure: string | undefined;
  entry.isRepairing = true;
  const round = async (): Promise<NextRound> => {
    const cause = entry.damage;
    if (cause === undefined || !entry.isKept) return 'stop';
    entry.damage = undefined;
    const failure = await entry.rewrite().then(() => undefined, errorMessageOf);
    if (failure === undefined) logger.warn('repaired an nftables table', { table, cause });
    else entry.damage ??= cause;
    if (failure !== undefined && failure !== lastFailure) {
      logger.error('failed to repair an nftables table', { table, cause, reason: failure });
    }
    lastFailure = failure;
    // The pauses also grow after successful repairs, because another program may keep deleting the table.
    return { delayMs: pauses.nextMs() };
  };
  await repeat(round, { clock, signal, periodMs: calmMs });
  entry.isRepairing = false;
  entry.repairedMs = clock.monotonicMs();
}
