/** Which containers keep the user's ids. `test/e2e/compose/own-files.ts` runs such containers. */
import { chownSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { hasFormerFiles } from '../../dist/sandbox/container/former-files.js';
import { keepsIds, runsAsUser } from '../../dist/sandbox/container/keep-id.js';
import { directoryWith, runAs, secured } from '../support/fixtures.ts';
import { containerConfig } from '../support/runtime-bench.ts';

t.test('a container runs as the user by its uid, or as root with a variable that names the uid', async (t) => {
  const cases = [
    [1000, 'TZ=UTC', true],
    [0, 'PUID=1000', true],
    [0, 'USERMAP_UID=1000', true],
    [0, 'USER_ID=1000', true],
    [0, 'PUID=911', false],
    [0, 'LIMIT=1000', false],
    [0, 'UUID=1000', false],
    [999, 'PUID=1000', false],
  ] as const;
  for (const [uid, variable, expected] of cases) {
    const [key = '', value = ''] = variable.split('=');
    const config = containerConfig([], { ...secured(runAs(uid, 0)), envs: [{ key, value }] });
    t.equal(runsAsUser(config, 1000), expected, `${uid} with ${variable}`);
  }
});

t.test('an obstacle counts only while no volume of the container has exchanged owners', async (t) => {
  const cases = [
    [{ isWanted: true, hasExchangedVolume: false, hasObstacle: false }, true],
    [{ isWanted: true, hasExchangedVolume: false, hasObstacle: true }, false],
    [{ isWanted: true, hasExchangedVolume: true, hasObstacle: true }, true],
    [{ isWanted: false, hasExchangedVolume: true, hasObstacle: false }, true],
    [{ isWanted: false, hasExchangedVolume: false, hasObstacle: false }, false],
  ] as const;
  for (const [situation, expected] of cases) t.equal(keepsIds(situation), expected, JSON.stringify(situation));
});

t.test('a hostPath that belongs to the subordinate id has former files, whatever its age', async (t) => {
  const directory = directoryWith(t);
  const { uid } = statSync(directory);
  t.equal(hasFormerFiles(directory, { uid, beforeMs: 0 }), true);
  t.equal(hasFormerFiles(directory, { uid: uid + 1, beforeMs: Infinity }), false);
});

t.test(
  'below it, only old files outside hidden directories count',
  { skip: process.getuid?.() !== 0 && 'needs root' },
  async (t) => {
    const directory = directoryWith(t);
    for (const [path, uid] of [
      ['storage/logs', 7],
      ['.local/state', 8],
    ] as const) {
      mkdirSync(join(directory, path), { recursive: true });
      chownSync(join(directory, path), uid, uid);
    }
    t.equal(hasFormerFiles(directory, { uid: 7, beforeMs: Infinity }), true);
    t.equal(hasFormerFiles(directory, { uid: 7, beforeMs: 0 }), false);
    t.equal(hasFormerFiles(directory, { uid: 8, beforeMs: Infinity }), false);
  },
);
