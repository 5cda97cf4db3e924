/** The seam between the builder and the sandbox, in which RUN instructions execute. */
import type { UserNamespace } from '@flotilla/linux';
import type { ContainerUser } from '../../format/image-user.ts';

export type StepMount = { readonly target: string } & (
  | { readonly type: 'bind'; readonly source: string; readonly isReadOnly: boolean }
  /** `size` is as in mount(8). */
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
  /** Directories of unpacked layers, the lowest one first. */
  readonly layers: readonly string[];
  /** An empty directory on the layers' file system. The caller removes it. */
  readonly directory: string;
  readonly argv: readonly string[];
  readonly environment: ReadonlyMap<string, string>;
  readonly user: ContainerUser;
  readonly workingDirectory: string;
  /** Parents first. */
  readonly mounts: readonly StepMount[];
  readonly hasNetwork: boolean;
  /** Gets the lines of stdout and stderr. */
  readonly log: (line: string) => void;
  readonly signal: AbortSignal;
}

/** The runner mounts something at these paths in every step. */
export const runnerMountPoints = ['/dev', '/proc', '/sys', '/etc/hostname', '/etc/hosts', '/etc/resolv.conf'];

export interface StepRunner {
  /** The user namespace of the steps. */
  readonly users: UserNamespace;
  /** Runs one step at a time. Resolves when all its processes have ended; `upper` is its overlay's upper directory. */
  run(step: RunStep): Promise<{ readonly exitCode: number; readonly upper: string }>;
  close(): Promise<void>;
}
