/**
 * How every command waits: for as long as there is progress. docs/decisions/commands-wait-for-progress.md has the reasons.
 *
 * A wait gives up after two minutes in which what it waits for has not changed. Time in which this machine is busy with the cluster,
 * or the API server answers slowly, counts only a fifteenth. With `--timeout` a wait never gives up: the context's signal ends it.
 */
import { type Clock, OperatingError, errorMessageOf, sleep } from '@flotilla/base';

/** Connects a command's waits to its terminal, its `--timeout` and its machine. */
export interface WaitMonitor {
  /** True while the time of a `--timeout` is running. */
  readonly hasTimeout: boolean;
  /** True if this process, or one of these, is computing, or is waiting for a core or a disk. */
  isBusy(pids: readonly number[]): boolean;
  /** Begins a wait. If it lasts, the user is told what `describe` returns at that time. Call the result when the wait ends. */
  show(describe: () => string): () => void;
}

export interface WaitContext {
  readonly clock: Clock;
  /** Aborted when the user interrupts the command, or its `--timeout` has passed. */
  readonly signal: AbortSignal;
  /** Absent where no person waits, as in a daemon. */
  readonly waits?: WaitMonitor | undefined;
}

export interface CommandContext extends WaitContext {
  /** Shows progress: a sentence without a full stop. */
  readonly report: (text: string) => void;
}

/** One round of polling, in which a check can report what its clause does not show. */
export interface Round {
  /** Awaits a call to a server. If that succeeds but takes long, the server is slow and not stuck. */
  measure<T>(call: Promise<T>): Promise<T>;
  /** Declares that there is progress, although the clause is the same as before. */
  noteProgress(): void;
}

/** Returns a clause for the user, or undefined if nothing is missing. A clause that the wait has not seen before is progress. */
export type Check = (round: Round) => Promise<string | undefined>;

export interface WaitOptions {
  /** How long the wait lasts without progress. Default: 120 s. */
  readonly stallMs?: number;
  /** The first pause between checks. It grows to a second, so that polling takes little from a slow machine. Default: 200 ms. */
  readonly pollMs?: number;
  /** Returns the processes of this machine that do the awaited work. Default: none but this one. */
  readonly pids?: () => readonly number[];
  /** Decides whether the wait goes on after a check has thrown. Such an error is never progress. Default: it goes on. */
  readonly retries?: (error: unknown) => boolean;
}

const defaultStallMs = 120_000;
const longestPollMs = 1_000;
const slowAnswerMs = 500;
/** A process that hangs in a loop is busy too, so slow time must count for something. */
const slowTimeFactor = 15;
/** A clause with a port or a time in it may be new for ever. */
const maxClauses = 1_000;

/**
 * Polls until nothing is missing, or until there has been no progress for too long.
 * @returns the last clause, or undefined if nothing is missing
 * @throws the signal's reason; an error that `retries` refuses
 */
export async function findLastingProblem(
  { clock, signal, waits }: WaitContext,
  check: Check,
  { stallMs = defaultStallMs, pollMs = 200, pids = () => [], retries = () => true }: WaitOptions = {},
): Promise<string | undefined> {
  const startedMs = clock.monotonicMs();
  const seen = new Set<string>();
  let missing = 'the cluster has not answered';
  let [stalledMs, countedUntilMs] = [0, startedMs];
  const hide = waits?.show(() => missing);
  try {
    for (;;) {
      const { clause, hasFailed, isSlow, hasProgressed } = await runCheck(check, { clock, signal, retries });
      if (clause === undefined) return undefined;
      missing = clause;
      const isNew = !hasFailed && !seen.has(clause) && seen.size < maxClauses;
      const nowMs = clock.monotonicMs();
      const weight = isSlow || waits?.isBusy(pids()) === true ? 1 / slowTimeFactor : 1;
      stalledMs = hasProgressed || (isNew && seen.size > 0) ? 0 : stalledMs + weight * (nowMs - countedUntilMs);
      countedUntilMs = nowMs;
      if (isNew) seen.add(clause);
      if (stalledMs > stallMs && waits?.hasTimeout !== true) return clause;
      await sleep(clock, Math.max(pollMs, Math.min((nowMs - startedMs) / 20, longestPollMs)), signal);
    }
  } finally {
    hide?.();
  }
}

async function runCheck(
  check: Check,
  { clock, signal, retries }: WaitContext & Required<Pick<WaitOptions, 'retries'>>,
) {
  const outcome = { hasFailed: false, isSlow: false, hasProgressed: false };
  const round: Round = {
    async measure(call) {
      const sentMs = clock.monotonicMs();
      const answer = await call;
      outcome.isSlow ||= clock.monotonicMs() - sentMs > slowAnswerMs;
      return answer;
    },
    noteProgress: () => void (outcome.hasProgressed = true),
  };
  signal.throwIfAborted();
  const clause = await check(round).catch((error: unknown) => {
    signal.throwIfAborted();
    if (!retries(error)) throw error;
    outcome.hasFailed = true;
    return errorMessageOf(error);
  });
  signal.throwIfAborted();
  return { ...outcome, clause };
}

/** Polls until nothing is missing. @throws OperatingError `NOT_READY` with the last clause, and what `findLastingProblem` throws */
export async function waitUntil(context: WaitContext, check: Check, options: WaitOptions = {}): Promise<void> {
  const problem = await findLastingProblem(context, check, options);
  if (problem === undefined) return;
  const seconds = (options.stallMs ?? defaultStallMs) / 1000;
  throw new OperatingError('NOT_READY', `gave up after ${seconds} s without progress: ${problem}`);
}

/**
 * Waits for work that can't be polled, and aborts it when `describe` shows no progress.
 * @throws what the work throws, and what `waitUntil` throws
 */
export async function waitFor<T>(
  context: WaitContext,
  work: (signal: AbortSignal) => Promise<T>,
  describe: (round: Round, signal: AbortSignal) => Promise<string> | string,
  options: WaitOptions = {},
): Promise<T> {
  const over = new AbortController();
  const signal = AbortSignal.any([context.signal, over.signal]);
  const working = work(signal);
  const stalled = waitUntil({ ...context, signal }, async (round) => describe(round, signal), options);
  try {
    return await Promise.race([working, stalled.then(() => working)]);
  } finally {
    over.abort();
  }
}

/** Returns a context for a step that must not be cut short, such as a cleanup. Only a lack of progress ends its waits. */
export function withoutInterruption<Context extends Omit<WaitContext, 'signal'>>(
  context: Context,
): Context & WaitContext {
  const { waits } = context;
  return { ...context, signal: new AbortController().signal, waits: waits && { ...waits, hasTimeout: false } };
}

/** Tells the user what is missing while work that has limits of its own takes long. */
export function showWhile<T>({ waits }: Pick<WaitContext, 'waits'>, missing: string, work: Promise<T>): Promise<T> {
  return work.finally(waits?.show(() => missing));
}
