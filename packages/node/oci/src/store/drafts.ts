/**
 * Manages _drafts_: temporary files and directories that are created next to their final path and renamed when
 * complete. A draft's name identifies the writing process, so that other processes can wait for it, or resume its work
 * if it has died: `<place>-draft-<pid>-<start time>-<random>`.
 */
import { randomBytes } from 'node:crypto';
import { readdirSync, renameSync, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { errorCodeOf, writeFileDurably } from '@flotilla/base';
import { identifyChild, isRunning, readBootId } from '@flotilla/linux';

/** How long an abandoned draft is kept for another process to resume, before it is garbage-collected. */
const keptMs = 3_600_000;
export const draftPollMs = 100;

export function draftPath(place: string): string {
  const { startTime } = identifyChild(process.pid);
  return `${place}-draft-${process.pid}-${startTime}-${randomBytes(4).toString('hex')}`;
}

/**
 * Renames a completed temporary file or directory (a draft) to its final path, with the fsyncs needed to survive a
 * power loss. If the draft is a directory, the caller must have synced the files in it.
 */
export async function commitDraft(draft: string, place: string): Promise<void> {
  await sync(draft);
  renameSync(draft, place);
  await sync(dirname(place));
}

/**
 * Replaces a small file durably. The temporary file is named by `draftPath`, so that garbage collection sees that it is
 * still being written and does not remove it.
 */
export function writeDurably(place: string, content: string | Uint8Array): Promise<void> {
  return writeFileDurably(place, content, { temporary: draftPath(place) });
}

async function sync(path: string): Promise<void> {
  const file = await open(path, 'r');
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/**
 * Takes over an unfinished temporary version (a draft) of `place` whose writer has exited, and returns the draft's new
 * path. Returns undefined if there is none.
 */
export function takeOverDraft(place: string): string | undefined {
  const own = draftPath(place);
  for (const draft of draftsOf(place).filter((one) => !hasWriter(one))) {
    try {
      renameSync(draft, own);
      return own;
    } catch (error) {
      // ENOENT means that another process has taken over this draft first.
      if (errorCodeOf(error) !== 'ENOENT') throw error;
    }
  }
  return undefined;
}

/** Releases a draft, so that another process can continue it. */
export function releaseDraft(place: string, draft: string): void {
  renameSync(draft, `${place}-draft-0-0-${randomBytes(4).toString('hex')}`);
}

/**
 * Returns true if a running process is writing a temporary version (a draft) of the path `place`. A waiting caller
 * checks again every `draftPollMs`, and must create its own draft with no `await` after its last check, so that two callers
 * in one process never both start. A check inside `poll` is therefore never the last.
 */
export function isBeingMade(place: string): boolean {
  return draftsOf(place).some(hasWriter);
}

/**
 * Returns true if the path is a draft (an unfinished temporary file or directory) that must be kept, because its writer
 * is still running or another process may still take it over.
 */
export function isLivingDraft(path: string): boolean {
  if (!draftPattern.test(path)) return false;
  return hasWriter(path) || Date.now() - (statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0) < keptMs;
}

const draftPattern = /-draft-(\d+)-(\d+)-\w+$/;

function draftsOf(place: string): readonly string[] {
  const directory = dirname(place);
  const names = readdirSync(directory).filter((name) => name.startsWith(`${basename(place)}-draft-`));
  return names.map((name) => join(directory, name));
}

export function hasWriter(draft: string): boolean {
  const [, pid, startTime = ''] = draftPattern.exec(draft) ?? [];
  return Number(pid) > 0 && isRunning({ pid: Number(pid), startTime, bootId: readBootId() });
}
