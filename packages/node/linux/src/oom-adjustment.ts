/** Sets `oom_score_adj` on Linux. Anyone may raise it; lowering it needs `CAP_SYS_RESOURCE`. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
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

/** The score of Kubernetes' kubelet and kube-proxy. It is below that of every container. */
export const daemonOomScore = -999;

/** Sets the score of this process. @returns a warning for the log if the process does not have that score afterwards */
export function setOwnOomScore(score: number): string | undefined {
  const file = `/proc/${process.pid}/oom_score_adj`;
  if (!existsSync(file)) return undefined;
  adjustOomScore(process.pid, score);
  const present = Number(readFileSync(file, 'utf8'));
  return present === score
    ? undefined
    : `oom_score_adj stays ${present}: setting it to ${score} needs CAP_SYS_RESOURCE`;
}
