/**
 * Caches a value that is parsed from a few files, and reloads it when one of the files has changed. The files are
 * checked on each access, that is, for each new connection; there is no timer or file watcher.
 *
 * Invariant: `current` is always a valid value. While the files are being replaced or are invalid, the last valid value
 * is kept, and the error is logged once per change of the files.
 */
import { statSync } from 'node:fs';
import { readFileBytes } from '@flotilla/base/text-file';
import { type Logger, OperatingError, errorMessageOf } from '@flotilla/base';

export interface RenewedFilesOptions<T> {
  readonly files: readonly string[];
  /** Builds the value from the files' contents, in their order. It throws if they are invalid. */
  readonly parse: (contents: readonly Buffer[]) => T;
  readonly logger: Logger;
}

export class RenewedFiles<T> {
  readonly #options: RenewedFilesOptions<T>;
  /** The inode, size and timestamps of the files when they were last read. */
  #stamp: string;
  #content: T;

  /**
   * Reads and parses the files for the first time.
   * @throws OperatingError `TLS_FILES` if a file is missing or invalid.
   */
  constructor(options: RenewedFilesOptions<T>) {
    this.#options = options;
    this.#stamp = this.#look();
    try {
      this.#content = this.#read();
    } catch (error) {
      throw new OperatingError('TLS_FILES', `${options.files.join(', ')}: ${errorMessageOf(error)}`, { cause: error });
    }
  }

  get current(): T {
    const stamp = this.#look();
    if (stamp === this.#stamp) return this.#content;
    // Remember the files' stamp (inode, size and timestamps) from before they were read, so that the next check finds a
    // change made during the read.
    this.#stamp = stamp;
    const { files, logger } = this.#options;
    try {
      this.#content = this.#read();
      logger.info('reloaded certificate files', { files });
    } catch (error) {
      logger.warn('failed to reload certificate files; keeping the previous ones', {
        files,
        reason: errorMessageOf(error),
      });
    }
    return this.#content;
  }

  /** Returns a stamp that changes whenever a file is written, replaced or removed. */
  #look(): string {
    return this.#options.files.map(stampOf).join();
  }

  #read(): T {
    return this.#options.parse(this.#options.files.map((file) => readFileBytes(file)));
  }
}

function stampOf(file: string): string {
  const stats = statSync(file, { bigint: true, throwIfNoEntry: false });
  return stats ? `${stats.ino} ${stats.size} ${stats.mtimeNs} ${stats.ctimeNs}` : 'none';
}
