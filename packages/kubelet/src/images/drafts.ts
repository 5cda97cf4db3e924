/**
 * Files and directories that are being made. They lie beside their place and are renamed when they are whole. Their name says which process
 * makes them, so that others wait for it, and go on with what a process began that has ended: `<place>-draft-<pid>-<start time>-<random>`.
 */
import { randomBytes } from 'node:crypto';
import { readdirSync, renameSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { codeOf } from '@flotilla/base';
import { identifyChild, isRunning, readBootId } from '../runtime/process/process-table.ts';

/** A draft that no process continues is garbage after this time. */
const keptMs = 3_600_000;
export const draftPollMs = 100;

export function draftPath(place: string): string {
  const { startTime } = identifyChild(process.pid);
  return `${place}-draft-${process.pid}-${startTime}-${randomBytes(4).toString('hex')}`;
}

/** A draft that nobody works on any more, as one's own; or undefined. */
export function takeOverDraft(place: string): string | undefined {
  const own = draftPath(place);
  for (const draft of draftsOf(place).filter((one) => !hasMaker(one))) {
    try {
      renameSync(draft, own);
      return own;
    } catch (error) {
      // Another process was faster.
      if (codeOf(error) !== 'ENOENT') throw error;
    }
  }
  return undefined;
}

/** Leaves a draft to whoever comes next. */
export function releaseDraft(place: string, draft: string): void {
  renameSync(draft, `${place}-draft-0-0-${randomBytes(4).toString('hex')}`);
}

/**
 * Somebody makes the same. A process that waits looks again every `draftPollMs`, and begins a draft in the turn of the last look, so that no two of a
 * process begin.
 */
export function isBeingMade(place: string): boolean {
  return draftsOf(place).some(hasMaker);
}

/** Not garbage: it has a maker, or may find one. */
export function isLivingDraft(path: string): boolean {
  if (!draftPattern.test(path)) return false;
  return hasMaker(path) || Date.now() - (statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0) < keptMs;
}

const draftPattern = /-draft-(\d+)-(\d+)-\w+$/;

function draftsOf(place: string): readonly string[] {
  const directory = dirname(place);
  const names = readdirSync(directory).filter((name) => name.startsWith(`${basename(place)}-draft-`));
  return names.map((name) => join(directory, name));
}

function hasMaker(draft: string): boolean {
  const [, pid, startTime = ''] = draftPattern.exec(draft) ?? [];
  return Number(pid) > 0 && isRunning({ pid: Number(pid), startTime, bootId: readBootId() });
}
