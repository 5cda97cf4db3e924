/**
 * The implementation of `make test WATCH=1`, which runs tests whenever a source file is saved, until Ctrl-C. Saving a test
 * file runs only that file. Saving any other file runs its package's tests from `make test`. If `ONLY` is set, the
 * files that it selects run instead.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, statSync, watch } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { workspaces } from '../workspaces.ts';
import { allTestFiles, root, testsAffectedBy } from './suites.ts';

/** Milliseconds to wait after a file is saved, so that an editor that saves several files can finish writing them. */
const settleMs = 100;
const saved = new Set<string>();
let isRunning = false;

async function runWhileFilesAreSaved(): Promise<void> {
  isRunning = true;
  while (saved.size > 0) {
    await sleep(settleMs);
    const only = process.env['ONLY'] || testsAffectedBy([...saved], allTestFiles()).join(' ');
    console.log(`\nsaved: ${[...saved].join(', ')}${only ? '' : ', for which `make test` has no tests of its own'}`);
    saved.clear();
    if (only) await once(spawn('make', ['--silent', 'test', `ONLY=${only}`], { cwd: root, stdio: 'inherit' }), 'close');
  }
  isRunning = false;
}

const folders = ['test', ...[...workspaces.values()].flatMap((directory) => [`${directory}/src`, `${directory}/test`])];
// Each directory is watched separately, because on Linux Node's recursive watch stops reporting a file after an editor
// has replaced it.
const watched = new Set<string>();
function watchDirectories(folder: string): void {
  if (watched.has(folder) || !existsSync(join(root, folder))) return;
  watched.add(folder);
  watch(join(root, folder), (_event, name) => {
    const path = `${folder}/${name}`;
    if (statSync(join(root, path), { throwIfNoEntry: false })?.isDirectory()) watchDirectories(path);
    else if (/^[^.].*\.(c?tsx?|sh|pl|txt|ya?ml|json)$/.test(name ?? '')) saved.add(path);
    if (!isRunning) void runWhileFilesAreSaved();
  });
  for (const entry of readdirSync(join(root, folder), { withFileTypes: true }))
    if (entry.isDirectory()) watchDirectories(`${folder}/${entry.name}`);
}

for (const folder of folders) watchDirectories(folder);
console.log('Save a file to run its tests. Ctrl-C stops.');
