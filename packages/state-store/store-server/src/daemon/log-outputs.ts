/** Implements a store member's `--log-outputs` and `--log-level`. */
import { closeSync, openSync } from 'node:fs';
import { type LogLevel, type Logger, OperatingError, createLogger, errorMessageOf } from '@flotilla/base';
import { type DaemonContext, parseLogLevel } from '@flotilla/base/daemon';

/** The outputs that stand for the daemon's usual log. Under systemd, stderr leads to the journal. */
const usualOutputs: ReadonlySet<string> = new Set(['default', 'stderr', '/dev/stderr', 'systemd/journal']);
const standardOutputs: ReadonlySet<string> = new Set(['stdout', '/dev/stdout']);

export interface LogOutputs {
  readonly logger: Logger;
  /** Closes the log files. Later entries go only to the other outputs. */
  readonly close: () => void;
}

/** @throws OperatingError `INVALID_OPTIONS` if a file can't be opened for appending */
export function openLogOutputs(
  values: { readonly 'log-outputs': readonly string[]; readonly 'log-level': string },
  createUsualLogger: DaemonContext['logger'],
): LogOutputs {
  const outputs = values['log-outputs'];
  const level = levelOf(values['log-level']);
  const loggerOn = (fd: number): Logger => createLogger({ component: 'store', level, fd });
  const streams = [
    ...(outputs.length === 0 || outputs.some((output) => usualOutputs.has(output)) ? [createUsualLogger(level)] : []),
    ...(outputs.some((output) => standardOutputs.has(output)) ? [loggerOn(1)] : []),
  ];
  const files = new Map<number, Logger>();
  const close = (): void => {
    for (const fd of files.keys()) closeSync(fd);
    files.clear();
  };
  for (const path of outputs.filter((output) => !usualOutputs.has(output) && !standardOutputs.has(output))) {
    try {
      const fd = openSync(path, 'a', 0o640);
      files.set(fd, loggerOn(fd));
    } catch (cause) {
      close();
      throw new OperatingError('INVALID_OPTIONS', `--log-outputs: ${errorMessageOf(cause)}`, { cause });
    }
  }
  return { logger: fanOut(() => [...streams, ...files.values()]), close };
}

function fanOut(loggers: () => readonly Logger[], shared = {}): Logger {
  const at =
    (level: Exclude<LogLevel, 'silent'>): Logger['info'] =>
    (message, fields) => {
      for (const logger of loggers()) logger[level](message, { ...shared, ...fields });
    };
  const child: Logger['child'] = (fields) => fanOut(loggers, { ...shared, ...fields });
  return { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error'), child };
}

/**
 * Converts an etcd log level to a Flotilla log level. `panic` and `fatal` become `silent`: at these levels etcd logs
 * only why it exits, and a store member always prints that.
 */
function levelOf(name: string): LogLevel {
  return name === 'panic' || name === 'fatal' ? 'silent' : parseLogLevel(name);
}
