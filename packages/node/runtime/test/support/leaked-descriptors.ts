/** Gives a test the descriptors that the default cluster has: LevelDB's, which lack O_CLOEXEC. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import type { Test } from 'tap';

export async function openInheritableFiles(t: Test): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-level-'));
  const level = new ClassicLevel(directory);
  await level.open();
  t.teardown(async () => {
    await level.close();
    rmSync(directory, { recursive: true });
  });
}
