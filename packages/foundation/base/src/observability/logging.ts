/**
 * Structured logging: each entry is one line of JSON on stderr, with a constant message and variable fields. Messages
 * that occur per Raft entry or per request must use the debug level.
 */
import { destination, pino } from 'pino';
import type { Logger, LogLevel } from './logger.ts';

function wrap(sink: import('pino').Logger): Logger {
  return {
    debug: (message, fields) => sink.debug(fields ?? {}, message),
    info: (message, fields) => sink.info(fields ?? {}, message),
    warn: (message, fields) => sink.warn(fields ?? {}, message),
    error: (message, fields) => sink.error(fields ?? {}, message),
    child: (fields) => wrap(sink.child(fields)),
  };
}

interface LoggerOptions {
  /** The value of the `component` field in every log entry. */
  readonly component: string;
  readonly level: LogLevel;
  /** File descriptor to write to. Default: stderr. */
  readonly fd?: number;
}

/** Creates a logger that writes each entry synchronously. */
export function createLogger(options: LoggerOptions): Logger {
  return wrap(
    pino(
      {
        level: options.level,
        base: { component: options.component },
        timestamp: () => `,"time":"${new Date().toISOString()}"`,
        formatters: { level: (label) => ({ level: label }) },
      },
      // Ignore write errors, because a full disk must not stop the component. Unwritten lines are retried with the next
      // write, and are dropped once they exceed `maxLength`.
      destination({ fd: options.fd ?? 2, sync: true, maxLength: 1024 * 1024 }).on('error', () => undefined),
    ),
  );
}
