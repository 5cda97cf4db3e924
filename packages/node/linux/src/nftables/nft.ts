/**
 * Runs `nft`, and tracks which nftables transactions came from this process, so that they are not mistaken for another
 * program's changes.
 */
import { OperatingError, errorMessageOf, systemClock } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from '../tools.ts';

/**
 * Maps the PID of each `nft` that this process started recently to the monotonic time at which it exited, or to
 * `Infinity` while it runs.
 */
const ownRuns = new Map<number, number>();
/**
 * How long the PID of an exited `nft` is remembered. Its netlink notifications are read well within this time, and
 * later the PID may be reused by another program.
 */
const rememberedMs = 10_000;
const timeoutMs = 240_000;

/**
 * Runs an nftables script as one transaction.
 * @returns the output of `nft`
 * @throws OperatingError `NFT_FAILED` if `nft` fails; the message is the first line of its error output
 */
export async function runNft(script: string, flags: readonly string[] = []): Promise<string> {
  forgetOldRuns();
  let pid: number | undefined;
  const onSpawn = (started: number): void => void ownRuns.set((pid = started), Infinity);
  const options = { env: toolEnvironment(), input: `${script}\n`, timeoutMs, onSpawn };
  const { code, stdout, stderr } = await runProgram(['nft', ...flags, '-f', '-'], options).catch((cause: unknown) => {
    throw new OperatingError('NFT_FAILED', `the program "nft" cannot be started: ${errorMessageOf(cause)}`, { cause });
  });
  if (pid !== undefined) ownRuns.set(pid, systemClock.monotonicMs());
  if (code === 0) return stdout;
  const [reason = ''] = stderr.trim().split('\n');
  throw new OperatingError('NFT_FAILED', reason || `nft ended with code ${code}`);
}

/**
 * Returns true if the netlink port belongs to an `nft` that `runNft` started. The kernel uses a program's PID as the
 * port of its first netlink socket.
 */
export function isOwnSender(netlinkPort: number): boolean {
  forgetOldRuns();
  return ownRuns.has(netlinkPort);
}

function forgetOldRuns(): void {
  const oldestMs = systemClock.monotonicMs() - rememberedMs;
  for (const [pid, endedMs] of ownRuns) if (endedMs < oldestMs) ownRuns.delete(pid);
}

/**
 * Returns the nft commands that delete a table, such as `ip services`. The commands add the table first, because
 * deleting a missing table fails.
 */
export function tableRemoval(table: string): string {
  return `add table ${table}\ndelete table ${table}`;
}

/** Returns the nft commands that replace a table with one that has the given content. */
export function tableReplacement(table: string, content: string): string {
  return `${tableRemoval(table)}\ntable ${table} {\n${content}\n}`;
}
