/**
 * Opens a LevelDB database for the duration of a test. Like the default cluster, the test process then has file
 * descriptors without O_CLOEXEC, which containers must not inherit.
 */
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
