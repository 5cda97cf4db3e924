/** Replaces the programs and network interfaces of the test's machine with scripted ones, until the test ends. */
import childProcess from 'node:child_process';
import { EventEmitter } from 'node:events';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { PassThrough } from 'node:stream';
import { override } from '@flotilla/base/test/support/bench';
import type { Test } from 'tap';

interface ScriptedProgram {
  readonly args: readonly string[];
  readonly stdin: PassThrough;
  readonly stdout: PassThrough;
  readonly exit: (stderr?: string) => void;
}

function overrideBuiltin(t: Test, module: object, name: string, value: unknown): void {
  t.teardown(syncBuiltinESMExports);
  override(t, module, name, value);
  syncBuiltinESMExports();
}

/** Calls `run` in this process instead of starting any child process. */
export function scriptPrograms(t: Test, run: (program: ScriptedProgram) => void): void {
  overrideBuiltin(t, childProcess, 'spawn', (_: string, args: readonly string[]) => {
    const [stdin, stdout, stderr] = [new PassThrough(), new PassThrough(), new PassThrough()];
    const child = Object.assign(new EventEmitter(), { stdin, stdout, stderr, exitCode: 0 });
    const exit = (complaint = ''): void => {
      if (stdout.writableEnded) return;
      stdout.end();
      stderr.end(complaint);
      setImmediate(() => child.emit('close'));
    };
    process.nextTick(() => {
      child.emit('spawn');
      run({ args, stdin, stdout, exit });
    });
    return child;
  });
}

/** Gives the machine the single interface `eth0`, with the IPv4 addresses that `cidrs` returns. */
export function scriptInterface(t: Test, cidrs: () => readonly string[]): void {
  overrideBuiltin(t, os, 'networkInterfaces', () => ({
    eth0: cidrs().map((cidr) => ({ cidr, address: cidr.split('/')[0], family: 'IPv4', mac: '02:00:00:00:00:01' })),
  }));
}
