/** Sets `oom_score_adj` on Linux. Anyone may raise it; lowering it needs `CAP_SYS_RESOURCE`. */
import { readFileSync, writeFileSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';

/** Lowering is not permitted, the process has exited, or the system has no such file. */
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
