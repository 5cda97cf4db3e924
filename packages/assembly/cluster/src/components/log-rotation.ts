/**
 * Rotates the daemons' logs by copying and truncating, as logrotate's `copytruncate` does: several processes append to
 * them, and none has to reopen its file. A line that is written between the copy and the truncation is lost.
 */
import { existsSync } from 'node:fs';
import { copyFile, readdir, rename, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { createTaskGroup, errorMessageOf, sleep } from '@flotilla/base';
import type { Component } from '../manager/component.ts';

export interface LogRotationOptions {
  readonly directory: string;
  /** A log that is larger becomes `NAME.log.1`. */
  readonly maxBytes: number;
}

const periodMs = 30_000;

export const logRotation: Component<LogRotationOptions> = {
  start(options, { clock, logger }) {
    const group = createTaskGroup();
    group.run('log rotation', async (signal) => {
      while (!signal.aborted) {
        await rotateLogs(options).catch((error: unknown) =>
          logger().warn('failed to rotate a log', { reason: errorMessageOf(error) }),
        );
        await sleep(clock, periodMs, signal);
      }
    });
    return Promise.resolve(group);
  },
};

/** Keeps two old files of each log. */
async function rotateLogs({ directory, maxBytes }: LogRotationOptions): Promise<void> {
  for (const name of (await readdir(directory)).filter((one) => one.endsWith('.log'))) {
    const file = join(directory, name);
    if ((await stat(file)).size <= maxBytes) continue;
    if (existsSync(`${file}.1`)) await rename(`${file}.1`, `${file}.2`);
    // On a full disk the copy fails, and the space matters more than the log.
    try {
      await copyFile(file, `${file}.1`);
    } finally {
      await truncate(file);
    }
  }
}
