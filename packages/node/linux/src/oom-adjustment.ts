/**
 * Sets the `oom_score_adj` of processes on Linux. Any user may raise the score; lowering it requires
 * `CAP_SYS_RESOURCE`.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';

/**
 * The error codes that are ignored when setting a score: lowering it is not permitted, the process has exited, or the
 * file is missing or read-only.
 */
const harmless: ReadonlySet<string | undefined> = new Set(['EACCES', 'EPERM', 'ENOENT', 'ESRCH', 'EROFS']);

/** Sets the score of a process, and of any children that it has forked already. Later children inherit it. */
export function adjustOomScore(pid: number, score: number): void {
  try {
    writeFileSync(`/proc/${pid}/oom_score_adj`, String(score), { flag: 'r+' });
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? [];
    for (const child of children) adjustOomScore(Number(child), score);
  } catch (error) {
    if (!harmless.has(errorCodeOf(error))) throw error;
  }
}

/**
 * The `oom_score_adj` for node daemons, as for Kubernetes' kubelet and kube-proxy. It is lower than that of any
 * container.
 */
export const daemonOomScore = -999;

/**
 * Sets the `oom_score_adj` of this process.
 * @returns a warning to log if the score could not be set
 */
export function setOwnOomScore(score: number): string | undefined {
  const file = `/proc/${process.pid}/oom_score_adj`;
  if (!existsSync(file)) return undefined;
  adjustOomScore(process.pid, score);
  const present = Number(readFileSync(file, 'utf8'));
  return present === score
    ? undefined
    : `oom_score_adj stays ${present}: setting it to ${score} needs CAP_SYS_RESOURCE`;
}
