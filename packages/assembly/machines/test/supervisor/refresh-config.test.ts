/** Tests how the supervisor takes over the machine's config at each start. A shell script acts as `check-config`. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { writeMachineRecord } from '@flotilla/cluster';
import { createFiles, override } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { refreshConfig } from '../../dist/supervisor/refresh-config.js';
import { createContext, serverRecord } from '../support/bench.ts';

const file = '/etc/flotilla/config.yaml';
const rejected = `${file} is rejected, so this machine starts with its previous settings`;

function createMachine(t: Test, files = {}) {
  const [context, { lstatSync }] = [createContext(t, files), fs];
  const { root, acceptedConfig } = context.state;
  writeMachineRecord(context.state, serverRecord);
  createFiles(acceptedConfig, { 'config.json': '{}', 'unused-copy': '' });
  t.teardown(syncBuiltinESMExports);
  override(t, fs, 'lstatSync', (path: string, options: object) =>
    lstatSync(path === file ? `${root}/config.yaml` : path, options),
  );
  override(t, process, 'execPath', `${root}/node`);
  syncBuiltinESMExports();
  return context;
}

t.test('refreshConfig reports all that check-config prints, and returns a summary of the problems', async (t) => {
  const context = { ...createMachine(t, { 'config.yaml': '' }), env: { WORD: 'warning' } };
  const { root, acceptedConfig } = context.state;
  t.match([await refreshConfig(context), context.said()], [/ENOENT/, [/ENOENT/, rejected]]);
  const killed = '`flotilla check-config` was killed';
  for (const [script, problem, said] of [
    ['shift; echo "$*"; echo $WORD', undefined, [`check-config --accept --state-dir ${root}`, 'warning']],
    ['echo flotilla: a >&2; exit 1', 'a', ['a', rejected]],
    ['printf "a\\nb flotilla: c\\n" >&2; exit 1', 'a, and 1 more', ['a', 'b flotilla: c', rejected]],
    ['echo >&2; kill -9 $$', killed, [killed, rejected]],
  ] as const) {
    fs.writeFileSync(`${root}/node`, `#!/bin/sh\n${script}`, { mode: 0o700 });
    t.strictSame([await refreshConfig(context), context.said()], [problem, said], script);
  }
  t.strictSame(fs.readdirSync(acceptedConfig), ['config.json']);
  t.strictSame([await refreshConfig({ ...context, signal: AbortSignal.abort() }), context.said()], [undefined, []]);
});

t.test('refreshConfig returns to the defaults if the config file is gone, and says so once', async (t) => {
  const context = createMachine(t);
  t.strictSame([await refreshConfig(context), await refreshConfig(context)], [undefined, undefined]);
  t.strictSame(context.said(), [`${file} is gone, so this machine starts with the default settings`]);
  t.strictSame(fs.readdirSync(context.state.acceptedConfig), []);
});
