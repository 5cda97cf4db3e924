/**
 * Declares the runtime's interface for exec, attach and port forwarding. In standard CRI, these calls return the URL of
 * a SPDY server. Here they return plain streams, and the kubelet implements the protocols that clients use.
 */
import type { Duplex, Readable, Writable } from 'node:stream';
import type { CallOptions } from './cri.ts';

export interface TerminalSize {
  readonly width: number;
  readonly height: number;
}

/** The standard streams and controls of a program in a container, as returned by `exec` and `attach`. */
export interface ConnectedProgram {
  /** The program's stdin, or undefined if it has none. */
  readonly stdin: Writable | undefined;
  readonly stdout: Readable;
  /** The program's stderr. Undefined if the program runs on a terminal, where all output goes to `stdout`. */
  readonly stderr: Readable | undefined;
  /** Resizes the program's terminal. Does nothing if the program has no terminal. */
  resize(size: TerminalSize): void;
  /**
   * Resolves with the program's exit code, after all its output has been written to the streams. Rejects with
   * `EXEC_FAILED`.
   */
  readonly ended: Promise<number>;
  /** Detaches from the program. Call this when the client has disconnected. */
  leave(): void;
}

export interface StreamingService {
  /**
   * Runs a command in the container with the same settings as `execSync`, and returns the command's streams.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_NOT_RUNNING`, or `INVALID_CONTAINER` if the command cannot
   *   run as `user`
   */
  exec(request: {
    readonly container_id: string;
    readonly cmd: readonly string[];
    readonly tty: boolean;
    readonly stdin: boolean;
    /**
     * The user to run the command as, in the form `USER[:GROUP]`. Each part is a name in the container or a number.
     * Default: the container's user. This is our addition to CRI.
     */
    readonly user?: string | undefined;
    /**
     * If true, the sandbox runtime gives the command the capabilities that let root read and modify all files. Applies
     * only if `user` is set. This is our addition to CRI.
     */
    readonly has_file_rights?: boolean;
  }): Promise<ConnectedProgram>;
  /**
   * Attaches to the container's output from now on, and to its stdin if it has one.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_NOT_RUNNING`
   */
  attach(request: {
    readonly container_id: string;
    readonly stdin: boolean;
    /**
     * If true, a slow reader applies backpressure to the container's output. Default: false, and a slow reader may miss
     * output.
     */
    readonly lossless?: boolean;
  }): Promise<ConnectedProgram>;
  /**
   * Sends a signal to the container's main process. This is our addition to CRI.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_NOT_RUNNING`, `EXEC_FAILED`
   */
  signal(request: { readonly container_id: string; readonly signal: NodeJS.Signals | number }): Promise<void>;
  /**
   * Pauses or resumes all processes of a running container. It is idempotent, and is our addition to CRI.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_NOT_RUNNING`, `EXEC_FAILED`
   */
  setPaused(request: { readonly container_id: string; readonly paused: boolean }): Promise<void>;
  /**
   * Returns the PIDs that, with their descendants, make up a container, or none if it has exited. This is our addition
   * to CRI, and is absent if the runtime's containers are not processes of this machine.
   */
  findProcesses?(request: { readonly container_id: string }): readonly number[];
  /**
   * Connects to a port from inside the pod's network namespace. Rejects with Node.js system errors, e.g.
   * `ECONNREFUSED`.
   */
  dialPod(request: { readonly pod_sandbox_id: string; readonly port: number }, options?: CallOptions): Promise<Duplex>;
}
