/** Sets `oom_score_adj` of processes on Linux. Everybody may raise it; to lower it takes `CAP_SYS_RESOURCE`. */
import { readFileSync, writeFileSync } from 'node:fs';
import { codeOf } from '@flotilla/base';

/** The score may not be lowered, the process has ended, or the system has no such file. */
const harmless: ReadonlySet<string | undefined> = new Set(['EACCES', 'EPERM', 'ENOENT', 'ESRCH', 'EROFS']);

/** Children inherit the score. A process that has just begun may have some already, so those get it too. */
export function adjustOomScore(pid: number, score: number): void {
  try {
    writeFileSync(`/proc/${pid}/oom_score_adj`, String(score), { flag: 'r+' });
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? [];
    for (const child of children) adjustOomScore(Number(child), score);
  } catch (error) {
    if (!harmless.has(codeOf(error))) throw error;
  }
}
