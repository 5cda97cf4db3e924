/** Rotates the audit log file: renames it with a timestamp, compresses it, and removes old files. */
import { createReadStream, createWriteStream, existsSync, renameSync } from 'node:fs';
import { readdir, rm, stat } from 'node:fs/promises';
import { basename, dirname, extname, join, parse } from 'node:path';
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

/** Renames the log file, for example `audit.log` to `audit-2026-01-31T12-00-00.000.log`, and returns its new path. */
export function setAside({ path }: AuditLogOptions, nowMs: number): string {
  const { dir, name, ext } = parse(path);
  const nameAt = (ms: number): string =>
    join(dir, `${name}-${new Date(ms).toISOString().replaceAll(':', '-').replace('Z', '')}${ext}`);
  let unusedMs = nowMs;
  while (existsSync(nameAt(unusedMs)) || existsSync(`${nameAt(unusedMs)}.gz`)) unusedMs++;
  renameSync(path, nameAt(unusedMs));
  return nameAt(unusedMs);
}

interface Rotation {
  /** The path of the renamed file. */
  readonly aside: string;
  readonly nowMs: number;
  /** Resolves when no other process appends to the renamed file any more. */
  readonly awaitWriters: (() => Promise<void>) | undefined;
}

/** Compresses a file that was set aside, and removes old ones. */
export async function tidyBackups(options: AuditLogOptions, { aside, nowMs, awaitWriters }: Rotation): Promise<void> {
  const { path, maxAgeMs, maxBackups, compress } = options;
  const ending = extname(path);
  const stem = `${basename(path, ending)}-`;
  // After several quick rotations, the file may have been removed as a surplus backup.
  if (compress && existsSync(aside)) {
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
