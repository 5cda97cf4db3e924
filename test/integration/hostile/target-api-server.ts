/**
 * Starts the API server that the fuzz tests attack, as a child process backed by a real etcd. After an attack, the
 * tests check that it is still running and has logged no errors.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { readFileSync } from 'node:fs';
import http2, { type ClientHttp2Session } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { selfSigned, startEtcd } from '../components/api-server.ts';
import { flotillaCommand } from '../../support/cluster.ts';
import type { Teardown } from './target-member.ts';

export interface ApiVictim {
  /**
   * Returns an open HTTP/2 session to the API server, for both REST and gRPC. Reconnects if the previous session was
   * closed.
   */
  session(): Promise<ClientHttp2Session>;
  readonly port: number;
  /**
   * Returns the CPU time of the server's main thread since its start, in milliseconds. This measures how long a request
   * blocks other requests, regardless of the machine's load.
   */
  workedMs(): number;
  /** Returns the server's error and warning log lines, and a note if it has exited. Empty if all is well. */
  problems(): readonly string[];
}

export const adminToken = 'hostile';

export async function startApiVictim(t: Teardown): Promise<ApiVictim> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-hostile-'));
  const etcd = await startEtcd(join(directory, 'etcd'));
  const { cert, key } = await selfSigned();
  const files = {
    'tls-cert-file': cert,
    'tls-private-key-file': key,
    'token-auth-file': `${adminToken},admin,1,"system:masters"\n`,
  };
  for (const [name, text] of Object.entries(files)) await writeFile(join(directory, name), text);
  const flags = {
    ...Object.fromEntries(Object.keys(files).map((name) => [name, join(directory, name)])),
    'etcd-servers': etcd.endpoint,
    'secure-port': '0',
  };
  const words = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
  const server = spawn(process.execPath, [flotillaCommand, 'apiserver', ...words], {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const log: string[] = [];
  const port = await listening(server, log);
  const sessions: ClientHttp2Session[] = [];
  t.teardown(async () => {
    for (const session of sessions) session.destroy();
    for (const child of [server, etcd.process]) {
      if (child.exitCode !== null || child.signalCode !== null) continue;
      child.kill('SIGKILL');
      await once(child, 'exit');
    }
    await rm(directory, { recursive: true, force: true });
  });
  return {
    port,
    async session() {
      const last = sessions.at(-1);
      if (last && !last.closed && !last.destroyed) return last;
      const session = http2.connect(`https://127.0.0.1:${port}`, { ca: cert, servername: 'localhost' });
      session.on('error', () => session.destroy());
      sessions.push(session);
      await once(session, 'connect');
      return session;
    },
    workedMs: () => workedMs(server.pid ?? 0),
    problems: () => [
      ...(server.exitCode === null && server.signalCode === null ? [] : ['the server ended', ...log.slice(-20)]),
      ...log.filter((line) => /"level":"error"|Warning:/u.test(line)),
    ],
  };
}

/**
 * Appends the server's output to `log`, and waits until the server is listening.
 * @returns the server's port
 */
async function listening(server: ChildProcess, log: string[]): Promise<number> {
  const found = new Promise<number>((resolve, reject) => {
    for (const output of [server.stdout, server.stderr]) {
      if (!output) continue;
      createInterface(output).on('line', (line) => {
        log.push(line);
        const port = /"address":"127\.0\.0\.1:(\d+)"/u.exec(line)?.[1];
        if (port !== undefined) resolve(Number(port));
      });
    }
    server.once('exit', () => reject(new Error(`the API server ended:\n${log.join('\n')}`)));
  });
  return found;
}

/**
 * Returns the CPU time of a process's main thread in milliseconds. The first field of `schedstat` has it in
 * nanoseconds.
 */
function workedMs(pid: number): number {
  return Number(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'utf8').split(' ')[0]) / 1e6;
}
