/**
 * Starts a store for a test, on free ports and in a temporary data directory. It is the etcd that `ETCD_PATH` names, or
 * the system's etcd. A machine that has neither runs Flotilla's own store, which must pass the same tests.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import process from 'node:process';
import { createEtcdClient } from '@flotilla/store-client';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { storeProgram } from '@flotilla/base/test/support/store-program';

export interface TestEtcd {
  readonly endpoint: string;
  /** Kills etcd and starts it again with the same data directory and ports. */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

const etcd = process.env['ETCD_PATH'] ?? ['/usr/bin/etcd'].find(existsSync);
const [program, ...args] = etcd === undefined ? ([process.execPath, ...storeProgram] as const) : ([etcd] as const);

export async function startEtcd(): Promise<TestEtcd> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-etcd-'));
  const clientUrl = `http://127.0.0.1:${await reservePort()}`;
  const peerUrl = `http://127.0.0.1:${await reservePort()}`;
  const start = (): ChildProcess =>
    spawn(
      program,
      [
        ...args,
        ...Object.entries({
          'data-dir': directory,
          name: 'one',
          'initial-cluster': `one=${peerUrl}`,
          'listen-client-urls': clientUrl,
          'advertise-client-urls': clientUrl,
          'listen-peer-urls': peerUrl,
          'initial-advertise-peer-urls': peerUrl,
          'log-level': 'fatal',
          'unsafe-no-fsync': true,
        }).map(([name, value]) => `--${name}=${value}`),
      ],
      { stdio: 'ignore' },
    );
  const end = async (child: ChildProcess): Promise<void> => {
    if (child.exitCode !== null || child.signalCode !== null) return;
    child.kill('SIGKILL');
    await once(child, 'exit');
  };
  let running = start();
  // etcd is killed on exit so that a crashed test does not leave it running.
  const killIt = (): void => void running.kill('SIGKILL');
  process.once('exit', killIt);
  await answers(clientUrl);
  return {
    endpoint: clientUrl,
    async restart() {
      await end(running);
      running = start();
      await answers(clientUrl);
    },
    async stop() {
      process.off('exit', killIt);
      await end(running);
      await rm(directory, { recursive: true, force: true });
    },
  };
}

async function answers(endpoint: string): Promise<void> {
  const client = createEtcdClient({ endpoints: [endpoint], timeoutMs: 30_000 });
  await client.kv.range({ key: 'ready' });
  client.close();
}
