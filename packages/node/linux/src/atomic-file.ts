/**
 * Reads and writes small JSON files. A file is replaced atomically but not fsynced, because these files describe
 * processes and other state that a machine crash destroys anyway.
 */
import { mkdirSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { tolerate, writeFileAtomically } from '@flotilla/base';

/** Writes the file atomically, with mode 0600, and creates its directory. */
export function writeJson(path: string, value: unknown): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileAtomically(path, JSON.stringify(value));
}

/**
 * Reads a JSON file, and returns its value if the type guard `accept` passes. Returns undefined otherwise, or if the
 * file is missing or corrupt (as after a machine crash).
 */
export function readJson<T>(path: string, accept: (value: unknown) => value is T): T | undefined {
  const text = tolerate(['ENOENT'], () => readFileSync(path, 'utf8'));
  if (text === undefined) return undefined;
  try {
    const value: unknown = JSON.parse(text);
    return accept(value) ? value : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}
