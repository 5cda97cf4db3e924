/** Keeps `running.json` up to date, from which `status` learns what `up` shows in its terminal. */
import { explainSystemError } from '@flotilla/base';
import { type ProcessEvent, type RunningCluster, writeRunning } from '@flotilla/cluster';

export type Progress =
  | { readonly type: 'process'; readonly event: ProcessEvent; readonly serves: string | undefined }
  /** Emitted once the runtime is chosen. `summary` describes pod isolation and how to improve it, without a full stop. */
  | { readonly type: 'runtime'; readonly summary: string }
  /** Something is stuck and is being retried, or needs the user's attention. */
  | { readonly type: 'problem'; readonly problem: string }
  /** Says which pods a cluster or a node that stops is waiting for, or has killed. */
  | { readonly type: 'stopping'; readonly text: string }
  | { readonly type: 'ready' };

export interface StatusFileOptions {
  readonly file: string;
  /** The content until the first `save`. */
  readonly first: RunningCluster;
  /** Returns the fields that others keep. */
  readonly current: () => Pick<RunningCluster, 'config' | 'processes'>;
  readonly onProgress: ((progress: Progress) => void) | undefined;
  /** Once it is aborted, problems are ignored: a cluster that stops has many. */
  readonly ended: AbortSignal;
}

export interface StatusFile {
  readonly save: () => void;
  /** Tells the next `up` to wait for this supervisor's end. */
  readonly markStopping: () => void;
  /** Records the progress, and passes it on. */
  readonly report: (progress: Progress) => void;
  /** Records a problem and passes it on. It stays until the same source reports undefined. */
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
        // The disk is full or the state is gone. Neither may keep the pods from stopping.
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
