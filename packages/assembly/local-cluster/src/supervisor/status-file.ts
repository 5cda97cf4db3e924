/**
 * Keeps `running.json` up to date. `flotilla status` reads this file to show the same progress and problems that
 * `flotilla up` prints.
 */
import { explainSystemError } from '@flotilla/base';
import { type ProcessEvent } from '@flotilla/base/daemon';
import { type RunningCluster, writeRunning } from '@flotilla/cluster';

export type Progress =
  | { readonly type: 'process'; readonly event: ProcessEvent; readonly serves: string | undefined }
  /**
   * Emitted once the runtime is chosen. `summary` is a sentence, without a final period, that describes how pods are
   * isolated and how to improve that.
   */
  | { readonly type: 'runtime'; readonly summary: string }
  /** Something is stuck and is being retried, or needs the user's attention. */
  | { readonly type: 'problem'; readonly problem: string }
  /** Reports which pods a stopping cluster or node is waiting for, or has killed. */
  | { readonly type: 'stopping'; readonly text: string }
  | { readonly type: 'ready' };

export interface StatusFileOptions {
  readonly file: string;
  /** The initial content of the status file, until `save` is first called. */
  readonly first: RunningCluster;
  /** Returns the current values of the status fields that are maintained outside this module. */
  readonly current: () => Pick<RunningCluster, 'config' | 'processes'>;
  readonly onProgress: ((progress: Progress) => void) | undefined;
  /**
   * Aborted when the cluster begins to stop. Problems are ignored from then on, because shutdown causes many spurious
   * ones.
   */
  readonly ended: AbortSignal;
}

export interface StatusFile {
  readonly save: () => void;
  /** Marks the cluster as stopping, so that the next `flotilla up` waits for this supervisor to exit. */
  readonly markStopping: () => void;
  /** Records the progress in the status file, and forwards it to `onProgress`. */
  readonly report: (progress: Progress) => void;
  /**
   * Records a problem in the status file, and forwards it to `onProgress`. The problem is cleared when the same source
   * reports undefined.
   */
  readonly onProblem: (source: string, problem: string | undefined) => void;
}

export function createStatusFile({ file, first, current, onProgress, ended }: StatusFileOptions): StatusFile {
  let record = first;
  const problems = new Map<string, string | undefined>();
  const save = (): void => writeRunning(file, { ...record, ...current() });
  writeRunning(file, record);
  return {
    save,
    markStopping() {
      record = { ...record, stopping: true };
      try {
        save();
      } catch {
        // The write fails if the disk is full or the state directory was removed. The error is ignored so that the pods
        // are still stopped.
      }
    },
    report(progress) {
      if (progress.type === 'runtime') record = { ...record, pods: progress.summary };
      if (progress.type === 'ready') record = { ...record, ready: true };
      save();
      onProgress?.(progress);
    },
    onProblem(source, reported) {
      const problem = reported && explainSystemError(reported);
      if (ended.aborted || problems.get(source) === problem) return;
      record = { ...record, problems: [...problems.set(source, problem).values()].filter((one) => one !== undefined) };
      save();
      if (problem !== undefined) onProgress?.({ type: 'problem', problem });
    },
  };
}
