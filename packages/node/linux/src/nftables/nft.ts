/** Runs `nft`, and remembers which transactions came from this process. */
import { OperatingError, errorMessageOf, systemClock } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from '../tools.ts';

/** The pid of each recent `nft` of this process → the monotonic time at which it ended, or `Infinity` while it runs. */
const ownRuns = new Map<number, number>();
/** Notifications are read well within this time. After it, the pid may belong to another program. */
const rememberedMs = 10_000;
const timeoutMs = 240_000;

/**
 * Runs the commands as one transaction.
 * @returns the output of `nft`
 * @throws OperatingError `NFT_FAILED` with the first line of the error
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

/** Whether `runNft` sent a transaction. The kernel gives a program's first netlink socket the program's pid as its port. */
export function isOwnSender(netlinkPort: number): boolean {
  forgetOldRuns();
  return ownRuns.has(netlinkPort);
}

function forgetOldRuns(): void {
  const oldestMs = systemClock.monotonicMs() - rememberedMs;
  for (const [pid, endedMs] of ownRuns) if (endedMs < oldestMs) ownRuns.delete(pid);
}

/** The commands that delete a table, such as `ip services`. They first add it, because deleting a missing table fails. */
export function tableRemoval(table: string): string {
  return `add table ${table}\ndelete table ${table}`;
}

/** The commands that replace a table by one with this content. */
export function tableReplacement(table: string, content: string): string {
  return `${tableRemoval(table)}\ntable ${table} {\n${content}\n}`;
}
