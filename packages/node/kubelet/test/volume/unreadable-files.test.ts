/**
 * Tests the update of volume files that the kubelet cannot read. A rootless kubelet changes the owner of a token file
 * to the pod's `runAsUser`, and cannot read the file afterwards.
 */
import { chmodSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { writeFilesAtOnce } from '../../dist/volume/atomic-files.js';

const nobody = 65_534;

t.test('writeFilesAtOnce replaces a volume file that the kubelet has no permission to read', async (t) => {
  // If the test runs as root, switch to the user nobody, because root can read every file.
  const user = process.geteuid?.() ?? nobody;
  process.seteuid?.(user || nobody);
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-volume-'));
  t.teardown(() => {
    process.seteuid?.(user);
    rmSync(directory, { recursive: true });
  });
  const writeToken = (text: string): Promise<boolean> =>
    writeFilesAtOnce(directory, new Map([['token', { bytes: Buffer.from(text), mode: 0o600 }]]), { nowMs: 0 });

  await writeToken('old');
  chmodSync(join(directory, 'token'), 0);
  t.equal(await writeToken('new'), true);
  t.equal(readFileSync(join(directory, 'token'), 'utf8'), 'new');
});
