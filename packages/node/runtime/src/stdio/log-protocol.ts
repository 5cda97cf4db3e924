/**
 * Defines the messages between a runtime and its log process, which are sent as one JSON object per line. After an
 * upgrade, a new runtime talks to the old log process, so fields may be added but never changed.
 */
import type { LogLimits, LogStream } from '@flotilla/cri';

export interface OpenLog {
  readonly id: string;
  readonly logPath: string;
  readonly limits: LogLimits;
  /** The paths at which the log process opens the container's pipes. */
  readonly pipes: Readonly<Record<LogStream, string>> & { readonly stdin?: string };
}

export type LogRequest =
  /** Starts logging a container's output. Does nothing if the log is already open. */
  | ({ readonly type: 'open' } & OpenLog)
  /** Logs the output that remains in a container's pipes, and closes them. */
  | { readonly type: 'finish'; readonly id: string }
  | { readonly type: 'close-stdin'; readonly id: string }
  /**
   * Subscribes to `output` replies for a container. With `isPaced`, no output is dropped, and after each reply the pipe
   * is not read until a `resume` request arrives.
   */
  | { readonly type: 'follow'; readonly id: string; readonly isPaced?: true }
  | { readonly type: 'resume' | 'unfollow'; readonly id: string }
  /** Asks for a `synced` reply, which is sent once all earlier requests have been handled. */
  | { readonly type: 'sync'; readonly sequence: number };

export type LogReply =
  | { readonly type: 'synced'; readonly sequence: number }
  | { readonly type: 'output'; readonly id: string; readonly stream: LogStream; readonly base64: string }
  | { readonly type: 'failed'; readonly logPath: string; readonly reason: string };
