/**
 * Compares Flotilla's `spawn` with Node's. child-process.integration.test.ts runs this script with descriptors 7, 40 and 300 open.
 * The only argument names the wrapper interpreter that is expected to be used.
 */
import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { type ChildProcess, spawn as nodeSpawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Worker } from 'node:worker_threads';
import { runProgram, runProgramSync, spawn, spawnConfirmed } from '@flotilla/base/child-process';
import { machineHas } from './machine-abilities.ts';

const isPerl = process.argv[2] === 'perl';
const directory = mkdtempSync(join(tmpdir(), 'flotilla-spawn-'));
process.once('exit', () => rmSync(directory, { recursive: true }));

function file(name: string, content: string, mode: number): string {
  writeFileSync(join(directory, name), content, { mode });
  return join(directory, name);
}

async function outputOf(child: ChildProcess): Promise<string> {
  const streams = [child.stdout, child.stderr].filter((stream) => stream !== null);
  return (await Promise.all(streams.map((stream) => text(stream)))).join('');
}

// The expected listings include descriptor 3, because `ls` itself opens the lowest free descriptor to read the
// directory.
const list = ['-m', '/proc/self/fd'];
match(await outputOf(nodeSpawn('ls', list)), /300, 40/, 'Node’s own spawn leaks');
equal(await outputOf(spawn('ls', list, { stdio: 'pipe' })), '0, 1, 2, 3\n');
equal((await runProgram(['ls', ...list])).stdout, '0, 1, 2, 3\n');
equal(runProgramSync(['ls', ...list]).stdout, '0, 1, 2, 3\n');
const gap = Array.from({ length: 38 }, () => 'ignore' as const);
equal(await outputOf(spawn('ls', list, { stdio: ['ignore', 'pipe', 'pipe', ...gap, 300] })), '0, 1, 2, 3, 41\n');
const confirmed = spawnConfirmed('ls', list, { stdio: ['ignore', 'pipe', 'pipe'] });
deepEqual(await Promise.all([outputOf(confirmed.child), confirmed.started]), ['0, 1, 2, 3\n', undefined]);

const inThread = `import(${JSON.stringify(import.meta.resolve('@flotilla/base/child-process'))}).then(({ runProgramSync }) =>
  require('worker_threads').parentPort.postMessage(runProgramSync(['ls', '-m', '/proc/self/fd']).stdout))`;
deepEqual(await once(new Worker(inThread, { eval: true }), 'message'), ['0, 1, 2, 3\n']);

const overIpc = `process.send([process.pid, require('fs').existsSync('/proc/self/fd/300'), new Set([1])])`;
const forked = spawn(process.execPath, ['-e', overIpc], {
  stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  serialization: 'advanced',
});
deepEqual((await once(forked, 'message'))[0], [forked.pid, false, new Set([1])]);

const startup = file('.bashrc', 'echo startup file was read >&2', 0o644);
const env = {
  PATH: '/usr/bin:/bin',
  PERL5OPT: '-Mnonexistent',
  PERL_UNICODE: 'SDA',
  BASH_ENV: startup,
  HOME: directory,
  LC_ALL: 'xx_XX.UTF-8',
  LD_PRELOAD: '/nonexistent.so',
  IFS: '/',
  V1: 'taken',
  'odd.name-1': 'a=b\n"$(c)" é',
  EMPTY: '',
  UNSET: undefined,
};
for (const [program = '', ...args] of [
  ['cat', '/proc/self/environ', '/proc/self/cmdline'],
  ['grep', '^Sig[BI]', '/proc/self/status'],
  ['printf', '[%s]', '', '-e', 'a b', '$V0', '*', 'é'],
  ['pwd'],
  [`./${file('a=b', '#!/bin/echo\n', 0o755).slice(directory.length + 1)}`, 'argument'],
]) {
  const options = { env, cwd: directory, stdio: 'pipe' } as const;
  const [ours, nodes] = await Promise.all(
    [spawn(program, args, options), nodeSpawn(program, args, options)].map(outputOf),
  );
  // Compare distinct lines only. If a program has "=" in its path, the shell wrapper starts it through `nice`. That
  // extra exec makes the dynamic loader print its LD_PRELOAD warning twice.
  const distinct = (output = ''): string[] => [...new Set(output.split('\n'))];
  deepEqual(distinct(ours), distinct(nodes));
}

for (const [program, cwd] of [
  ['nonexistent', '/'],
  ['/nonexistent', '/'],
  [file('plain', '', 0o644), '/'],
  [directory, '/'],
  ['true', '/nonexistent'],
] as const) {
  const options = { cwd, stdio: 'ignore' } as const;
  const [ours, nodes] = await Promise.all(
    [spawn(program, ['a'], options), nodeSpawn(program, ['a'], options)].map(async (child) => [
      child.pid,
      await once(child, 'error'),
    ]),
  );
  deepEqual(ours, nodes);
}
await rejects(runProgram(['nonexistent']), { code: 'ENOENT', message: 'spawn nonexistent ENOENT' });
deepEqual(runProgramSync(['nonexistent']), { code: null, stdout: '', stderr: 'spawnSync nonexistent ENOENT' });

const broken = file('broken', '#!/nonexistent\n', 0o755);
equal((await runProgram([broken])).code, 127);
if (isPerl)
  await rejects(spawnConfirmed(broken, [], { stdio: ['ignore', 'ignore', 'ignore'] }).started, { code: 'ENOENT' });

deepEqual(await runProgram(['sh', '-c', 'cat; echo b >&2; exit 3'], { input: 'a' }), {
  code: 3,
  stdout: 'a',
  stderr: 'b\n',
});
equal((await runProgram(['sleep', '3600'], { timeoutMs: 1 })).code, null);

if (isPerl && machineHas('other users')) {
  const user = spawn('grep', ['-E', '^(Uid|Gid|Groups|CapEff)', '/proc/self/status'], {
    uid: 1234,
    gid: 1235,
    stdio: 'pipe',
  });
  match(await outputOf(user), /^Uid:(\t1234){4}\nGid:(\t1235){4}\nGroups:\t1235 \nCapEff:\t0+\n$/);
}
