/**
 * Exec, attach and port forwarding. CRI answers these calls with the URL of a SPDY server; here they return plain
 * streams, and the kubelet speaks the clients' protocols.
 */
import type { Duplex, Readable, Writable } from 'node:stream';
import type { CallOptions } from './cri.ts';

export interface TerminalSize {
  readonly width: number;
  readonly height: number;
}

/** A program with a client connected to its streams. */
export interface ConnectedProgram {
  /** Undefined if the program has no stdin. */
  readonly stdin: Writable | undefined;
  readonly stdout: Readable;
  /** Undefined on a terminal, which has only one output. */
  readonly stderr: Readable | undefined;
  /** Does nothing without a terminal. */
  resize(size: TerminalSize): void;
  /** Resolves with its exit code, once all of its output is in the streams. Rejects with `EXEC_FAILED`. */
  readonly ended: Promise<number>;
  /** Call this when the client has disconnected. */
  leave(): void;
}

export interface StreamingService {
  /**
   * Runs a command in the container, like `execSync`.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_NOT_RUNNING`; `INVALID_CONTAINER` for an unusable user
   */
  exec(request: {
    readonly container_id: string;
    readonly cmd: readonly string[];
    readonly tty: boolean;
    readonly stdin: boolean;
    /** Not in CRI: `USER[:GROUP]`, each a name in the container or a number. Default: the container's user. */
    readonly user?: string | undefined;
    /** Not in CRI, and only with `user`: the sandbox adds the capabilities by which root reads and changes all files. */
    readonly has_file_rights?: boolean;
  }): Promise<ConnectedProgram>;
  /**
   * Attaches to the container's output from now on, and to its stdin if it has one.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_NOT_RUNNING`
   */
  attach(request: {
    readonly container_id: string;
    readonly stdin: boolean;
    /** If true, a slow reader slows the container down. Default: it may miss output instead. */
    readonly lossless?: boolean;
  }): Promise<ConnectedProgram>;
  /**
   * Not in CRI: sends a signal to the container's main process.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_NOT_RUNNING`, `EXEC_FAILED`
   */
  signal(request: { readonly container_id: string; readonly signal: NodeJS.Signals | number }): Promise<void>;
  /** Connects to a port from inside the pod. Rejects with Node's own errors, e.g. `ECONNREFUSED`. */
  dialPod(request: { readonly pod_sandbox_id: string; readonly port: number }, options?: CallOptions): Promise<Duplex>;
}
