/** Starts a real etcd for tests, on free ports and in a temporary directory, if etcd is installed on this machine. */
import { execFile, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { connectService, maintenanceService, openChannel, largestMessageBytes } from '@flotilla/wire';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';

const binary = process.env['ETCD_PATH'] ?? '/usr/bin/etcd';

/**
 * True if the tests that need a real etcd should run. Without an etcd binary they are skipped, except in CI, where they
 * fail.
 */
export const hasEtcd = existsSync(binary) || process.env['CI'] === 'true';

export interface RealEtcd {
  /** The `host:port` address on which etcd serves clients. */
  readonly target: string;
  /** The major and minor version of etcd, such as `3.7`. */
  readonly level: string;
  stop(): Promise<void>;
}

/** Runs the `etcdutl` that belongs to the etcd binary. etcd 3.4 has none, and its `etcdctl` does the same work. */
export async function runEtcdutl(...args: readonly string[]): Promise<void> {
  const etcdutl = join(dirname(binary), 'etcdutl');
  await promisify(execFile)(existsSync(etcdutl) ? etcdutl : 'etcdctl', args);
}

/** @param snapshot a snapshot file to restore. Default: etcd starts empty. */
export async function startEtcd(extraFlags: readonly string[] = [], snapshot?: string): Promise<RealEtcd> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-etcd-'));
  const [clientPort, peerPort] = [await reservePort(), await reservePort()];
  const target = `127.0.0.1:${clientPort}`;
  const peer = `http://127.0.0.1:${peerPort}`;
  const identity = [
    ['--data-dir', join(directory, 'data')],
    ['--initial-advertise-peer-urls', peer],
    ['--initial-cluster', `default=${peer}`],
  ];
  if (snapshot !== undefined) await runEtcdutl('snapshot', 'restore', snapshot, ...identity.flat());
  const flags = [
    ...identity,
    ['--listen-client-urls', `http://${target}`],
    ['--advertise-client-urls', `http://${target}`],
    ['--listen-peer-urls', peer],
    ['--logger', 'zap'],
    ['--log-outputs', '/dev/null'],
  ];
  const child = spawn(binary, [...flags.flat(), ...extraFlags], { stdio: 'ignore' });
  const exited = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  const stop = async (): Promise<void> => {
    child.kill('SIGKILL');
    await exited;
    await rm(directory, { recursive: true, force: true });
  };
  const channel = openChannel({ target, maxReceiveBytes: largestMessageBytes, maxReconnectBackoffMs: 100 });
  try {
    // etcd 3.7 answers Status only to a user once authentication is on, so any answer shows that it serves.
    await connectService(channel, maintenanceService)
      .Status({}, { waitForReady: true, timeoutMs: 60_000 })
      .catch((error: unknown) => {
        if (!String(error).includes('user name is empty')) throw error;
      });
    const { stdout } = await promisify(execFile)(binary, ['--version']);
    return { target, level: /\d+\.\d+/.exec(stdout)?.[0] ?? '', stop };
  } catch (error) {
    await stop();
    throw error;
  } finally {
    channel.close();
  }
}
