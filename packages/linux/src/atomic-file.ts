/**
 * Small files that are either complete or absent, whenever the process is killed: they are written under another name
 * and renamed. They are not synced, because a crash of the machine also ends everything that they describe.
 */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { codeOf } from '@flotilla/base';

export function writeJson(path: string, value: unknown): void {
  writeAtomically(path, JSON.stringify(value));
}

/** Only the owner may read the file. */
export function writeAtomically(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(`${path}.tmp`, text, { mode: 0o600 });
  renameSync(`${path}.tmp`, path);
}

/** The file's content if `accept` recognises it; undefined when it is absent or damaged (by a crash of the machine). */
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
