/** The interface between the image builder and the sandbox in which RUN instructions execute. */
import type { UserNamespace } from '@flotilla/linux';
import type { ContainerUser } from '../../format/image-user.ts';

export type StepMount = { readonly target: string } & (
  | { readonly type: 'bind'; readonly source: string; readonly isReadOnly: boolean }
  /** A tmpfs mount. `size` has the syntax of the mount(8) option, such as `64m`. */
  | { readonly type: 'tmpfs'; readonly size: string | undefined }
  /** A read-only file that is kept in memory only. */
  | {
      readonly type: 'file';
      readonly bytes: Uint8Array;
      readonly mode: number;
      readonly uid: number;
      readonly gid: number;
    }
);

export interface RunStep {
  /** The directories of the unpacked layers, starting with the lowest. */
  readonly layers: readonly string[];
  /** An empty scratch directory for the step, on the same file system as the layers. The caller removes it. */
  readonly directory: string;
  readonly argv: readonly string[];
  readonly environment: ReadonlyMap<string, string>;
  readonly user: ContainerUser;
  readonly workingDirectory: string;
  /** The step's mounts, ordered so that a parent directory is mounted before mounts below it. */
  readonly mounts: readonly StepMount[];
  /**
   * Set if only one id is mapped, so that the runner must emulate owners (`layers/recorded-owners.ts`): the file with the
   * list of `files/owner-list.ts`, which the runner updates.
   */
  readonly ownerList: string | undefined;
  readonly hasNetwork: boolean;
  /** Called with each line of the command's stdout and stderr. */
  readonly log: (line: string) => void;
  readonly signal: AbortSignal;
}

/** The paths at which the step runner itself mounts something in every RUN step. */
export const runnerMountPoints = ['/dev', '/proc', '/sys', '/etc/hostname', '/etc/hosts', '/etc/resolv.conf'];

export interface StepRunner {
  /** The user namespace in which the steps run. */
  readonly users: UserNamespace;
  /**
   * Runs a step; calls must not overlap. Resolves when all the step's processes have exited. `upper` is the overlay's
   * upper directory, which contains the changed files.
   */
  run(step: RunStep): Promise<{ readonly exitCode: number; readonly upper: string }>;
  close(): Promise<void>;
}
