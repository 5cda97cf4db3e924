/**
 * Runs etcd's `tests/common`, unchanged and without retries. Its e2e runner starts `etcd` and `etcdctl` from a
 * directory, in which `etcd` is a script that runs `flotilla store`.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { type Teardown, flotillaCommand } from '../../../support/cluster.ts';
import { isolateScript } from '../../../support/runner/command.ts';
import { withScope } from '../../../support/scope.ts';
import type { TestResult } from '../../kubernetes/official/results.ts';
import { leftOut, readResults } from './common-results.ts';
import { etcdTestProgram, runEach, startGoTest } from './program.ts';

export interface CommonOptions {
  /** A regular expression for the names of the top-level tests. Default: all. */
  readonly focus?: string | undefined;
  /** The number of top-level tests that run at once. */
  readonly processes: number;
  /** An absolute path that receives each test's output. */
  readonly directory: string;
  readonly onResults?: (test: string, results: readonly TestResult[]) => void;
}

function listTests(focus = '.'): readonly string[] {
  const listed = execFileSync(etcdTestProgram('common.test'), [`-test.list=${focus}`], { encoding: 'utf8' });
  return listed.split('\n').filter((name) => name.startsWith('Test') && !(name in leftOut));
}

/** Returns a directory with `etcd` and `etcdctl`. */
function installPrograms(t: Teardown): string {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-etcd-tests-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const script = `#!/bin/sh\nexec '${process.execPath}' -- '${flotillaCommand}' store "$@"\n`;
  writeFileSync(join(directory, 'etcd'), script, { mode: 0o755 });
  symlinkSync(etcdTestProgram('etcdctl'), join(directory, 'etcdctl'));
  return directory;
}

async function runTest(t: Teardown, name: string, log: string): Promise<readonly TestResult[]> {
  const programs = installPrograms(t);
  // The members have fixed ports, so each test has a network namespace. Its PID namespace ends the members that a
  // failed or interrupted test leaves behind.
  const isolated = [isolateScript, 'unshare', '--pid', '--mount-proc', '--kill-child'];
  const command = [...isolated, etcdTestProgram('common.test'), `-bin-dir=${programs}`, `-test.run=^${name}$`];
  mkdirSync(dirname(log), { recursive: true });
  const { passed } = startGoTest(t, command, { log, env: { ...process.env, TMPDIR: programs } });
  return readResults({ name, log, passed: await passed, output: readFileSync(log, 'utf8') });
}

/** Needs root. */
export async function runCommonTests(options: CommonOptions): Promise<readonly TestResult[]> {
  const { focus, processes, directory, onResults } = options;
  const all = await runEach(listTests(focus), processes, async (name) => {
    const results = await withScope((scope) => runTest(scope, name, join(directory, `${name}.log`)));
    onResults?.(name, results);
    return results;
  });
  return all.flat();
}
