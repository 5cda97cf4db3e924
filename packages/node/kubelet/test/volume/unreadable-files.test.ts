/** A kubelet without root gives a token to the pod's `runAsUser`, and can't read that file afterwards. */
import { chmodSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { writeFilesAtOnce } from '../../dist/volume/atomic-files.js';

const nobody = 65_534;

t.test('a file that the kubelet may not read is still renewed', async (t) => {
  // Root may read every file.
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
