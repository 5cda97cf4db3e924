/**
 * Tests that `make chaos` leaves no processes or directories behind when a signal stops it in the middle of a round.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { childProcesses } from '../support/processes.ts';
import { namespacesMissing } from './namespaces.ts';

const program = fileURLToPath(new URL('main.js', import.meta.url));
const missing = namespacesMissing();
const members = 3;

const cases = [
  { where: 'on loopback', NAMESPACES: 'none', signal: 'SIGTERM', skip: false },
  { where: 'in namespaces', NAMESPACES: 'all', signal: 'SIGINT', skip: missing ?? false },
] as const;

for (const { where, NAMESPACES, signal, skip } of cases) {
  t.test(
    `make chaos removes its members and directories when ${signal} stops a round ${where}`,
    { skip },
    async (t) => {
      const directory = mkdtempSync(join(tmpdir(), 'flotilla-interrupted-'));
      t.teardown(() => rmSync(directory, { recursive: true, force: true }));
      const env = {
        ...process.env,
        TMPDIR: directory,
        MINUTES: '1',
        MEMBERS: `${members}`,
        FAULTS: 'kill',
        NAMESPACES,
      };
      const chaos = spawn(process.execPath, [program], { env, stdio: 'ignore' });
      t.teardown(() => chaos.kill('SIGKILL'));
      const exited = once(chaos, 'exit');
      // Find the chaos process and its store members by the TMPDIR value, which the members inherit.
      const processes = (): number[] => childProcesses((environment) => environment.includes(`TMPDIR=${directory}`));
      await until('its members run', () => processes().length > members);
      chaos.kill(signal);
      t.strictSame(await exited, [130, null]);
      await until('its processes are gone', () => processes().length, { equals: 0 });
      // Ignore the directory in which `flotilla` caches compiled code. It is meant to stay, and a store member may have
      // created it before the signal arrived.
      const leftovers = readdirSync(directory).filter((name) => name !== `flotilla-code-${process.getuid?.()}`);
      t.strictSame(leftovers, []);
    },
  );
}
