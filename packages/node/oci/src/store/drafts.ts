/**
 * _Drafts_ are temporary files and directories. They lie beside their final path and are renamed when complete. The
 * name identifies the writing process, so that others can wait for it, or resume its work if it has died:
 * `<place>-draft-<pid>-<start time>-<random>`.
 */
import { randomBytes } from 'node:crypto';
import { readdirSync, renameSync, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { errorCodeOf, writeFileDurably } from '@flotilla/base';
import { identifyChild, isRunning, readBootId } from '@flotilla/linux';

/** An abandoned draft is garbage after this time. */
const keptMs = 3_600_000;
export const draftPollMs = 100;

export function draftPath(place: string): string {
  const { startTime } = identifyChild(process.pid);
  return `${place}-draft-${process.pid}-${startTime}-${randomBytes(4).toString('hex')}`;
}

/** Renames a complete draft so that it survives a power loss. The files in a directory must have been synced. */
export async function commitDraft(draft: string, place: string): Promise<void> {
  await sync(draft);
  renameSync(draft, place);
  await sync(dirname(place));
}

/** Replaces a small file durably. Its temporary file is a draft, so that a sweep leaves it alone. */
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

/** Takes over an abandoned draft and returns its path; undefined if there is none. */
export function takeOverDraft(place: string): string | undefined {
  const own = draftPath(place);
  for (const draft of draftsOf(place).filter((one) => !hasWriter(one))) {
    try {
      renameSync(draft, own);
      return own;
    } catch (error) {
      // Another process was faster.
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
 * Whether a draft of this place is being written. A waiting caller checks again every `draftPollMs`, and starts its own
 * draft in the same turn as the last check, so that two callers in one process never both start.
 */
export function isBeingMade(place: string): boolean {
  return draftsOf(place).some(hasWriter);
}

/** Whether a draft must be kept: its writer still runs, or another may still take it over. */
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
