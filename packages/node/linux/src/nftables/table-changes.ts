/**
 * Watches for changes that other programs make to nftables in this process's network namespace. The watch uses kernel
 * notifications, so it uses no CPU while nothing changes.
 */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { OperatingError, readTail } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { perlProgram } from '../perl/programs.ts';
import { toolEnvironment } from '../tools.ts';
import { isOwnSender } from './nft.ts';

export interface TableChangeListener {
  /** Called once, when the watch has started. Every change after that is reported. */
  ready(): void;
  /**
   * Called when another program has changed a table.
   * @param table family and name, such as `ip filter`; undefined if notifications were lost, in which case any table
   *   may have changed
   */
  changed(table: string | undefined): void;
}

/** Maps the kernel's NFPROTO numbers to the family names that `nft` uses. */
const families: Readonly<Record<string, string>> = {
  1: 'inet',
  2: 'ip',
  3: 'arp',
  5: 'netdev',
  7: 'bridge',
  10: 'ip6',
};

/**
 * Reports nftables changes to the listener, using a Perl helper process. Resolves once the signal is aborted and the
 * helper has exited. Rejects if the helper exits earlier or cannot be started.
 */
export async function followTableChanges(listener: TableChangeListener, signal: AbortSignal): Promise<void> {
  const child = spawn('perl', ['-e', perlProgram('table-changes')], {
    env: toolEnvironment(),
    stdio: ['pipe', 'pipe', 'pipe'],
  });
  createInterface({ input: child.stdout }).on('line', (line) => {
    if (line === 'ready') return listener.ready();
    const [sender, family, name] = line.split(' ');
    if (!isOwnSender(Number(sender)))
      listener.changed(family === undefined ? undefined : `${families[family]} ${name}`);
  });
  const kill = (): void => void child.kill('SIGKILL');
  signal.addEventListener('abort', kill);
  try {
    const [complaint] = await Promise.all([readTail(child.stderr), once(child, 'close')]);
    if (!signal.aborted) throw new OperatingError('NFT_FAILED', complaint.trim() || 'the helper process was killed');
  } finally {
    signal.removeEventListener('abort', kill);
  }
}
