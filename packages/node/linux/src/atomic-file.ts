/**
 * Atomic writes of small files, by writing a temporary file and renaming it. They are not synced, because a machine
 * crash also ends everything that they describe.
 */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { codeOf } from '@flotilla/base';

export function writeJson(path: string, value: unknown): void {
  writeAtomically(path, JSON.stringify(value));
}

/** Writes a file atomically, with mode 0600. */
export function writeAtomically(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(`${path}.tmp`, text, { mode: 0o600 });
  renameSync(`${path}.tmp`, path);
}

/**
 * Returns the parsed file if `accept` approves it, and undefined if it is missing or corrupt (after a machine crash).
 */
export function readJson<T>(path: string, accept: (value: unknown) => value is T): T | undefined {
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
  try {
    const value: unknown = JSON.parse(text);
    return accept(value) ? value : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}
