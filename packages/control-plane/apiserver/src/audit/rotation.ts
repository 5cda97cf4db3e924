/** Rotates the audit log file: renames it with a timestamp, compresses it, and removes old files. */
import { createReadStream, createWriteStream, existsSync } from 'node:fs';
import { readdir, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, extname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';

export interface AuditLogOptions {
  /** The path of the log file. `-` means standard output, which is not rotated. */
  readonly path: string;
  /** The size at which the file is rotated. 0 disables rotation. */
  readonly maxSizeBytes: number;
  /** The age after which rotated files are removed. 0 means no age limit. */
  readonly maxAgeMs: number;
  /** The number of rotated files to keep. 0 keeps all files. */
  readonly maxBackups: number;
  /** Whether rotated files are compressed. */
  readonly compress: boolean;
}

const timeInName = /\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}/u;

/**
 * Rotates the log file and removes old rotated files. For example, `audit.log` is renamed to
 * `audit-2026-01-31T12-00-00.000.log`.
 * @param awaitWriters resolves when no other process appends to the renamed file any more
 */
export async function setAside(
  options: AuditLogOptions,
  nowMs: number,
  awaitWriters?: () => Promise<void>,
): Promise<void> {
  const { path, maxAgeMs, maxBackups, compress } = options;
  const ending = extname(path);
  const stem = `${basename(path, ending)}-`;
  const nameAt = (ms: number): string =>
    join(dirname(path), `${stem}${new Date(ms).toISOString().replaceAll(':', '-').replace('Z', '')}${ending}`);
  let unusedMs = nowMs;
  while (existsSync(nameAt(unusedMs)) || existsSync(`${nameAt(unusedMs)}.gz`)) unusedMs++;
  const aside = nameAt(unusedMs);
  await rename(path, aside);
  if (compress) {
    await awaitWriters?.();
    await pipeline(createReadStream(aside), createGzip(), createWriteStream(`${aside}.gz`, { mode: 0o600 }));
    await rm(aside);
  }
  // Match the whole file name, because the directory may contain other files with the same prefix, such as
  // `audit-policy.yaml`.
  const isAside = (name: string): boolean =>
    [ending, `${ending}.gz`].some((end) => name.replace(timeInName, '') === stem + end) && timeInName.test(name);
  const names = (await readdir(dirname(path))).filter(isAside).toSorted();
  const surplus = maxBackups > 0 ? names.slice(0, Math.max(0, names.length - maxBackups)) : [];
  for (const name of names) {
    const file = join(dirname(path), name);
    const isOld = maxAgeMs > 0 && (await stat(file)).mtimeMs < nowMs - maxAgeMs;
    if (isOld || surplus.includes(name)) await rm(file);
  }
}
