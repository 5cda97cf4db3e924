/**
 * Tests how the sandbox runtime decides which containers keep the host user's uid (keep-id).
 * `test/e2e/compose/own-files.ts` runs such containers.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock } from '@flotilla/base';
import { type ProcessIdentity, readExchangeRecord } from '@flotilla/linux';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { hasFormerFiles } from '../../dist/sandbox/container/former-files.js';
import { keepsIds, openKeepId, runsAsUser } from '../../dist/sandbox/container/keep-id.js';
import { effectiveCapabilities, withFileRights } from '../../dist/sandbox/init/capabilities.js';
import { directoryWith, runAs, secured } from '../support/fixtures.ts';
import { containerConfig } from '../support/runtime-bench.ts';

t.test(
  "runsAsUser is true for a container that runs with the host user's uid, or that runs as root and has that uid in a variable such as PUID",
  async (t) => {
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
  },
);

t.test(
  "a container keeps the host user's uid (keep-id) on request unless files would become inaccessible, and always if a volume was chowned for keep-id",
  async (t) => {
    const cases = [
      [{ isWanted: true, hasExchangedVolume: false, hasObstacle: false }, true],
      [{ isWanted: true, hasExchangedVolume: false, hasObstacle: true }, false],
      [{ isWanted: true, hasExchangedVolume: true, hasObstacle: true }, true],
      [{ isWanted: false, hasExchangedVolume: true, hasObstacle: false }, true],
      [{ isWanted: false, hasExchangedVolume: false, hasObstacle: false }, false],
    ] as const;
    for (const [situation, expected] of cases) t.equal(keepsIds(situation), expected, JSON.stringify(situation));
  },
);

t.test(
  "hasFormerFiles detects a hostPath directory that is owned by a container's subordinate uid, however recently the directory was created",
  async (t) => {
    const directory = directoryWith(t);
    const { uid } = statSync(directory);
    t.equal(hasFormerFiles(directory, { uid, beforeMs: 0 }), true);
    t.equal(hasFormerFiles(directory, { uid: uid + 1, beforeMs: Infinity }), false);
  },
);

t.test(
  'when hasFormerFiles searches a hostPath for files of a given uid, it ignores hidden directories and files newer than the cutoff time',
  needs('other users'),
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

t.test(
  "for a container that keeps the host user's uid (keep-id), the runtime chowns a volume listed in protected_volumes only if the volume is empty",
  needs('other users', 'the right to mount', 'perl'),
  async (t) => {
    // The spawned process holds a user namespace like that of a cluster started by the user with uid 1000. It prints a
    // line once its user namespace exists, and exits when its stdin closes.
    const holder = spawn('unshare', ['--user', 'sh', '-c', 'echo; read -r line']);
    const exited = once(holder, 'exit');
    t.teardown(async () => {
      holder.stdin.end();
      await exited;
    });
    await once(holder.stdout, 'data');
    for (const map of ['uid_map', 'gid_map']) writeFileSync(`/proc/${holder.pid}/${map}`, '0 1000 1\n1 100000 65535');
    const directory = directoryWith(t);
    const [used = '', empty = '', own = ''] = ['used', 'empty', 'own'].map((name) => join(directory, name));
    const volumes = [used, empty, own];
    for (const path of volumes) mkdirSync(path);
    for (const path of [used, own]) writeFileSync(join(path, 'file'), '');
    const messages: string[] = [];
    const keepId = openKeepId({
      cluster: { pid: holder.pid } as ProcessIdentity,
      firstUseFile: join(directory, 'first-use'),
      clock: systemClock,
      tell: ({ message }) => void messages.push(message),
    });
    const config = containerConfig([], {
      mounts: volumes.map((path) => ({
        host_path: path,
        container_path: path,
        readonly: false,
        fills_from_image: true,
      })),
      user_files: { host_paths: [], volumes, protected_volumes: [used, empty], is_requested: true },
    });
    const prepared = await keepId?.prepare(config, { namespace: 'shop', name: 'run', uid: 'u', attempt: 0 });
    t.strictSame(
      volumes.map((path) => readExchangeRecord(path) !== undefined),
      [false, true, true],
    );
    t.strictSame(
      prepared?.mounts.map((mount) => mount.fills_from_image),
      [false, true, true],
    );
    t.match(messages, [/used keeps its owners/]);
  },
);

t.test('withFileRights adds the capabilities for file access to those that the container already has', async (t) => {
  const capabilities = { add_capabilities: ['KILL'], drop_capabilities: ['ALL', 'CHOWN'] };
  const config = withFileRights(containerConfig([], secured({ capabilities })));
  t.strictSame(effectiveCapabilities(config), ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'KILL']);
});
