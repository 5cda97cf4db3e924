/**
 * Rotates the daemons' log files by copying and truncating them, like logrotate's `copytruncate`. This way the
 * processes that append to a file do not have to reopen it. A line written between the copy and the truncation is lost.
 */
import { existsSync } from 'node:fs';
import { copyFile, readdir, rename, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { createTaskGroup, repeat } from '@flotilla/base';
import type { Component } from '../manager/component.ts';

export interface LogRotationOptions {
  readonly directory: string;
  /** The size above which a log file is rotated to `NAME.log.1`. */
  readonly maxBytes: number;
}

const periodMs = 30_000;

export const logRotation: Component<LogRotationOptions> = {
  start(options, { clock, logger }) {
    const group = createTaskGroup();
    const warning = { logger: logger(), message: 'failed to rotate a log' };
    group.run('log rotation', (signal) => repeat(() => rotateLogs(options), { clock, signal, periodMs, warning }));
    return Promise.resolve(group);
  },
};

/** Rotates each log file in the directory that exceeds `maxBytes`. Two rotated files are kept per log. */
async function rotateLogs({ directory, maxBytes }: LogRotationOptions): Promise<void> {
  for (const name of (await readdir(directory)).filter((one) => one.endsWith('.log'))) {
    const file = join(directory, name);
    if ((await stat(file)).size <= maxBytes) continue;
    if (existsSync(`${file}.1`)) await rename(`${file}.1`, `${file}.2`);
    // Truncate even if the copy fails. That happens on a full disk, where freeing space matters more than keeping the
    // log.
    try {
      await copyFile(file, `${file}.1`);
    } finally {
      await truncate(file);
    }
  }
}
