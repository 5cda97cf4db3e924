/**
 * Connections into running pods. CRI answers such calls with the address of a server that speaks SPDY; here they are plain streams, and the
 * kubelet speaks the clients' protocols.
 */
import type { Duplex, Readable, Writable } from 'node:stream';
import type { CallOptions } from './cri.ts';

export interface TerminalSize {
  readonly width: number;
  readonly height: number;
}

/** A program with a client connected to its streams. */
export interface ConnectedProgram {
  /** Undefined: it reads nothing. */
  readonly stdin: Writable | undefined;
  readonly stdout: Readable;
  /** Undefined on a terminal, which has one output. */
  readonly stderr: Readable | undefined;
  /** Without effect unless it has a terminal. */
  resize(size: TerminalSize): void;
  /** Resolves with its exit code, once all of its output is in the streams. Rejects with `EXEC_FAILED`. */
  readonly ended: Promise<number>;
  /** Call this when the client has disconnected. */
  leave(): void;
}

export interface StreamingService {
  /**
   * Runs a command as the container's own, like `execSync`.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_NOT_RUNNING`
   */
  exec(request: {
    readonly container_id: string;
    readonly cmd: readonly string[];
    readonly tty: boolean;
    readonly stdin: boolean;
  }): Promise<ConnectedProgram>;
  /**
   * Connects to the container's first program: to what it writes from now on, and to its standard input if the container's config has one.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_NOT_RUNNING`
   */
  attach(request: { readonly container_id: string; readonly stdin: boolean }): Promise<ConnectedProgram>;
  /** Connects to a port as a program of the pod would. Rejects with Node's own errors, e.g. code `ECONNREFUSED`. */
  dialPod(request: { readonly pod_sandbox_id: string; readonly port: number }, options?: CallOptions): Promise<Duplex>;
}
