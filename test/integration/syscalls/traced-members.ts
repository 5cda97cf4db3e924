/** Starts store members under strace, so that tests can check the order of their writes and syncs. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { until } from '@flotilla/base/test/support/until';
import { reservePorts } from '@flotilla/wire/test/support/reserve-ports';

/** The URL of a module that turns `fdatasync` into a no-op. Pass it as `preload`. */
export const withoutSync = new URL('without-fdatasync.js', import.meta.url).href;

const command = fileURLToPath(new URL('../../../node_modules/.bin/flotilla', import.meta.url));
const watched = 'pwrite64,pwritev,pwritev2,write,writev,sendmsg,sendto,fdatasync,fsync';

export interface TracedMember {
  readonly target: string;
  readonly traceFile: string;
  readonly dataDir: string;
  /** Stops the member gracefully, and waits until its trace file is complete. */
  stop(): Promise<void>;
}

/**
 * Starts a cluster of `count` members whose system calls are traced to files. Each member imports the module `preload`
 * first, and gets `flags` as additional command-line flags.
 */
export async function startTraced(
  directory: string,
  {
    count,
    preload,
    flags: more = [],
  }: { readonly count: number; readonly preload?: string | undefined; readonly flags?: readonly string[] },
): Promise<readonly TracedMember[]> {
  const ports = await reservePorts(2 * count);
  const peerUrl = (i: number): string => `http://127.0.0.1:${ports[2 * i] ?? 0}`;
  const names = Array.from({ length: count }, (_, i) => `m${i}`);
  const initialCluster = names.map((name, i) => `${name}=${peerUrl(i)}`).join(',');
  const members = names.map((name, i) => {
    const target = `127.0.0.1:${ports[2 * i + 1] ?? 0}`;
    const dataDir = path.join(directory, name);
    const traceFile = path.join(directory, `${name}.trace`);
    // With -D, the spawned process is the member itself, so signals reach it directly. strace exits when the member
    // does.
    const strace = ['-D', '-f', '-yy', '-xx', '-T', '-ttt', '-s', '65536', '-e', `trace=${watched}`, '-o', traceFile];
    const flags = [
      `--name=${name}`,
      `--data-dir=${dataDir}`,
      `--listen-client-urls=http://${target}`,
      `--advertise-client-urls=http://${target}`,
      `--listen-peer-urls=${peerUrl(i)}`,
      `--initial-advertise-peer-urls=${peerUrl(i)}`,
      `--initial-cluster=${initialCluster}`,
      ...more,
    ];
    const argv = [...strace, process.execPath, command, 'store', ...flags];
    const env = { ...process.env, ...(preload !== undefined && { NODE_OPTIONS: `--import=${preload}` }) };
    const child = spawn('strace', argv, { stdio: 'ignore', env });
    const exited = once(child, 'exit');
    const stop = async (): Promise<void> => {
      child.kill('SIGTERM');
      await exited;
      const end = new RegExp(`^${child.pid} +[\\d.]+ \\+\\+\\+ exited`, 'm');
      await until(async () => end.test(await fs.readFile(traceFile, 'latin1')));
    };
    return { target, traceFile, dataDir, stop };
  });
  return members;
}
