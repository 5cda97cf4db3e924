/**
 * Defines the logger interface that users pass to this package. The interface has fewer methods than Flotilla's
 * internal Logger, so that `console` satisfies it.
 */
import type { LogFields, Logger } from '@flotilla/base';

/** A destination for log lines, each with a constant message and structured fields. `console` is a valid LogSink. */
export interface LogSink {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
}

/** Returns a logger that writes to the sink, and adds `common` to the fields of each line. */
export function loggerOver(sink: LogSink, common: LogFields = {}): Logger {
  return {
    debug: (message, fields) => sink.debug(message, { ...common, ...fields }),
    info: (message, fields) => sink.info(message, { ...common, ...fields }),
    warn: (message, fields) => sink.warn(message, { ...common, ...fields }),
    error: (message, fields) => sink.error(message, { ...common, ...fields }),
    child: (fields) => loggerOver(sink, { ...common, ...fields }),
  };
}
