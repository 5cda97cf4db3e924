/** Starts a real etcd for tests, on free ports and in a temporary directory, if etcd is installed on this machine. */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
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

export async function startEtcd(extraFlags: readonly string[] = []): Promise<RealEtcd> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-etcd-'));
  const [clientPort, peerPort] = [await reservePort(), await reservePort()];
  const target = `127.0.0.1:${clientPort}`;
  const peer = `http://127.0.0.1:${peerPort}`;
  const flags = [
    ['--data-dir', join(directory, 'data')],
    ['--listen-client-urls', `http://${target}`],
    ['--advertise-client-urls', `http://${target}`],
    ['--listen-peer-urls', peer],
    ['--initial-advertise-peer-urls', peer],
    ['--initial-cluster', `default=${peer}`],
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
    const maintenance = connectService(channel, maintenanceService);
    const { version } = await maintenance.Status({}, { waitForReady: true, timeoutMs: 60_000 });
    return { target, level: version.split('.', 2).join('.'), stop };
  } catch (error) {
    await stop();
    throw error;
  } finally {
    channel.close();
  }
}
