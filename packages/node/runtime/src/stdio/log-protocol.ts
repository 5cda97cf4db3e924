/**
 * The messages between a runtime and its log process, one JSON object a line. After an upgrade a new runtime talks to
 * the old log process, so fields may be added but not changed.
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
  /** Does nothing if the log is open already. */
  | ({ readonly type: 'open' } & OpenLog)
  /** Logs what is left in the pipes, and closes them. */
  | { readonly type: 'finish'; readonly id: string }
  | { readonly type: 'close-stdin'; readonly id: string }
  /** Starts the `output` replies for a container. With `isPaced` none is dropped, and after each its pipe waits for `resume`. */
  | { readonly type: 'follow'; readonly id: string; readonly isPaced?: true }
  | { readonly type: 'resume' | 'unfollow'; readonly id: string }
  /** Answered by `synced` when all earlier requests are done. */
  | { readonly type: 'sync'; readonly sequence: number };

export type LogReply =
  | { readonly type: 'synced'; readonly sequence: number }
  | { readonly type: 'output'; readonly id: string; readonly stream: LogStream; readonly base64: string }
  | { readonly type: 'failed'; readonly logPath: string; readonly reason: string };
