/**
 * Runs a command in a machine profile, in a throwaway view of this clone. It needs root, and has no network.
 *
 *     node dist-test/e2e/profiles/main.js minimal make test
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { openContainer, profilesMissing } from './container.ts';
import { profiles } from './profiles.ts';

const [name, ...command] = process.argv.slice(2);
const [, profile] = Object.entries(profiles).find(([known]) => known === name) ?? [];
if (!profile || command.length === 0) throw new Error(`usage: main.js ${Object.keys(profiles).join('|')} COMMAND…`);
if (profilesMissing) throw new Error(`this machine can't run a profile: ${profilesMissing}`);

const container = await openContainer(profile);
try {
  await container.ownClone();
  const child = spawn('env', [...container.enter, ...command], { stdio: 'inherit' });
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => child.kill(signal));
  await once(child, 'exit');
  process.exitCode = child.exitCode ?? 1;
} finally {
  await container.close();
}
