/** The API server that is attacked, as a process on a real etcd, and what must hold after each attack: it runs, serves, and noticed no bug. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { readFileSync } from 'node:fs';
import http2, { type ClientHttp2Session } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { selfSigned, startEtcd } from '../components/api-server.ts';
import { flotillaCommand } from '../e2e/support/cluster.ts';
import type { Teardown } from './target-member.ts';

export interface ApiVictim {
  /** Carries REST and gRPC. */
  session(): Promise<ClientHttp2Session>;
  readonly port: number;
  /** The CPU time of the server's main thread since its start, milliseconds. Other requests waited that long, even on a busy machine. */
  workedMs(): number;
  /** Whether it runs, and lines that tell of a bug. */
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

/** @returns the port, once the server serves. */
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

/** The first number is the time on a processor, nanoseconds. */
function workedMs(pid: number): number {
  return Number(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'utf8').split(' ')[0]) / 1e6;
}
